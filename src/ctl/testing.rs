//! A fake member for testing commands.
use std::io::{Read, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

use super::client::Client;

/// Returns a client of a fake member that passes each request's text to `answer`. An array result
/// is the list of members or events, an object is the complete body, and `None` sends no response.
pub fn client(mut answer: impl FnMut(&str) -> Option<Value> + Send + 'static) -> Client {
    client_of_responses(move |received| {
        let answer = answer(received)?;
        let body = match answer.is_object() || received.starts_with("GET /events ") {
            true => answer.to_string(),
            false => json!({"surus": {"quorum": true}, "members": answer}).to_string(),
        };
        Some(("200 OK".into(), body))
    })
}

/// Like [`client`], but `respond` returns the status, followed by any headers, and the body.
pub fn client_of_responses(
    mut respond: impl FnMut(&str) -> Option<(String, String)> + Send + 'static,
) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let endpoint =
        format!("http://{}", listener.local_addr().expect("the listener has an address"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let Some((status, body)) = respond(&request(&mut stream)) else { continue };
            let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n", body.len());
            stream.write_all((head + &body).as_bytes()).ok();
        }
    });
    Client::new(None, vec![endpoint])
}

/// Reads the headers and the body of an HTTP request.
pub fn request(stream: &mut impl Read) -> String {
    let (mut received, mut part) = (Vec::new(), [0; 4096]);
    loop {
        let length = stream.read(&mut part).unwrap_or_default();
        received.extend_from_slice(&part[..length]);
        let text = String::from_utf8_lossy(&received);
        let is_complete = text.split_once("\r\n\r\n").is_some_and(|(head, body)| {
            let head = head.to_ascii_lowercase();
            let content_length = head.lines().find_map(|line| line.strip_prefix("content-length:"));
            body.len()
                >= content_length
                    .and_then(|length| length.trim().parse::<usize>().ok())
                    .unwrap_or(0)
        });
        if is_complete || length == 0 {
            return text.into_owned();
        }
    }
}

/// Converts a JSON literal to the type of a response body.
pub fn typed<T: serde::de::DeserializeOwned>(body: &Value) -> T {
    super::client::decode(body.clone()).expect("the body has the right format")
}

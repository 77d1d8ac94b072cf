//! A TCP proxy that records what clients send, as an eavesdropper on the network could.
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

pub struct Recorder {
    pub port: u16,
    sent: Arc<Mutex<Vec<u8>>>,
}

impl Recorder {
    /// Starts a proxy to port `to` on the same host.
    pub fn start(to: u16) -> Recorder {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("the listener has an address").port();
        let sent = Arc::new(Mutex::new(Vec::new()));
        let recorded = sent.clone();
        thread::spawn(move || {
            while let Ok((client, _)) = listener.accept() {
                let Ok(server) = TcpStream::connect(("127.0.0.1", to)) else { continue };
                let (from, back) = (server.try_clone(), client.try_clone());
                let (from, back) = (from.expect("a handle"), back.expect("a handle"));
                let recorded = recorded.clone();
                thread::spawn(move || forward(from, back, |_| ()));
                thread::spawn(move || {
                    forward(client, server, |chunk| recorded.lock().expect("whole").extend(chunk));
                });
            }
        });
        Recorder { port, sent }
    }

    /// Returns everything that clients have sent so far, in lowercase.
    pub fn sent(&self) -> String {
        let sent = self.sent.lock().expect("whole");
        String::from_utf8_lossy(&sent).to_ascii_lowercase()
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, record: impl Fn(&[u8])) {
    let mut chunk = [0; 4096];
    while let Ok(count @ 1..) = from.read(&mut chunk) {
        record(&chunk[..count]);
        if to.write_all(&chunk[..count]).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Write).ok();
}

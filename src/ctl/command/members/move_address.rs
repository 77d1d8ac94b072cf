//! Implements `members move`, which makes the other members connect to a member's new Raft address.
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::change::path_of;
use crate::ctl::Outcome;
use crate::ctl::args::MoveMember;
use crate::ctl::client::{Client, Endpoint, Response, listing};
use crate::ctl::render::table::line;
use surus_pure::problem::Problem;

/// The response timeout. A member tries for ten seconds to reach the member that has moved.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// A member's name and its response, or an error if it did not respond.
type MemberResponse = (String, Result<Response, Problem>);

/// Makes the other members connect to a member's new address. Each member is contacted directly,
/// because without a majority the change cannot be replicated.
pub fn move_member(client: &Client, args: &MoveMember) -> Outcome {
    let mut is_accepted = false;
    for (name, answer) in notify_members(client, args, RESPONSE_TIMEOUT)? {
        let message = match answer {
            Ok(answer) => {
                is_accepted |= matches!(answer.code, 200 | 202);
                answer.body.trim().to_owned()
            }
            Err(error) => error.to_string(),
        };
        line(&format!("{name}: {message}"));
    }
    if is_accepted {
        return Ok(());
    }
    Err(format!("no member accepted the new address of {}", args.name).into())
}

/// Sends the new address to all other members concurrently, so that a frozen daemon delays none.
fn notify_members(
    client: &Client,
    args: &MoveMember,
    wait: Duration,
) -> Outcome<Vec<MemberResponse>> {
    let members = listing(client)?.surus.members;
    let others = members.into_iter().filter(|(name, _)| *name != args.name);
    let calls = others.map(|(name, member)| {
        let (client, path) = (client.clone(), path_of(&args.name));
        let endpoint = Endpoint::of_member(&name, &member.api_url);
        let wanted = json!({"address": args.address});
        let call = move || client.call("PATCH", &endpoint, &path, Some(&wanted), wait);
        (name, thread::spawn(call))
    });
    let calls: Vec<_> = calls.collect();
    let answers = calls
        .into_iter()
        .map(|(name, call)| (name, call.join().expect("the request thread does not panic")));
    Ok(answers.collect())
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::ctl::testing;

    fn listener() -> TcpListener {
        TcpListener::bind("127.0.0.1:0").expect("a free port")
    }

    /// Notifies n1 and n2, both at `listener`, that n3 has moved. Returns whether each responded.
    fn notify_via(listener: &TcpListener, wait: Duration) -> Vec<(String, bool)> {
        let at = listener.local_addr().expect("the listener has an address");
        let member = json!({"api_url": format!("http://{at}/patroni")});
        let members = json!({"n1": member, "n2": member, "n3": member});
        let client = testing::client(move |_| Some(json!({"surus": {"members": members}})));
        let args = MoveMember { name: "n3".into(), address: "10.0.0.9:2380".into() };
        let answers = notify_members(&client, &args, wait).expect("the member list is available");
        answers.into_iter().map(|(name, answer)| (name, answer.is_ok())).collect()
    }

    /// Otherwise each frozen daemon would delay the next member by the full timeout.
    #[test]
    fn move_notifies_members_concurrently() {
        let shared_listener = listener();
        let own = shared_listener.try_clone().expect("a second handle");
        thread::spawn(move || {
            // Respond only after both requests have arrived.
            let both: Vec<TcpStream> = own.incoming().flatten().take(2).collect();
            for mut stream in both {
                testing::request(&mut stream);
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").ok();
            }
        });
        let answers = [("n1".to_owned(), true), ("n2".to_owned(), true)];
        assert_eq!(notify_via(&shared_listener, RESPONSE_TIMEOUT), answers);
    }

    /// These members use the new address only once the Raft log contains it.
    #[test]
    fn unresponsive_members_are_listed() {
        let silent = [("n1".to_owned(), false), ("n2".to_owned(), false)];
        assert_eq!(notify_via(&listener(), Duration::from_millis(20)), silent);
    }
}

//! Implements `members move`, which makes the other members connect to a member's new Raft address.
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::change::path_of;
use crate::ctl::Outcome;
use crate::ctl::args::MoveMember;
use crate::ctl::client::{Client, Endpoint, Response, listing};
use crate::ctl::render::table::{failed, line};
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::api::bodies::diagnosis::Cause;
use surus_pure::problem::Problem;

/// The response timeout. A member tries for ten seconds to reach the member that has moved.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// A member's name and its response, or an error if it did not respond.
type MemberResponse = (String, Result<Response, Problem>);

/// Makes the other members connect to a member's new address. Each member is contacted directly,
/// because without a majority the change cannot be replicated.
pub fn move_member(client: &Client, args: &MoveMember) -> Outcome {
    let (cluster, mut is_accepted) = (listing(client)?, false);
    for (name, answer) in notify_members(client, &cluster, args, RESPONSE_TIMEOUT) {
        is_accepted |= answer.as_ref().is_ok_and(|it| matches!(it.code, 200 | 202));
        line(&match answer {
            // A member that is already connected to the moved one responds with 409.
            Ok(Response { code: 200 | 202 | 409, body, .. }) => format!("{name}: {}", body.trim()),
            Ok(Response { body, .. }) => failed(format_args!("{name}: {}", body.trim())),
            Err(_) if is_down(&cluster, &name) => {
                format!("{name} is down, and learns the address from the Raft log")
            }
            Err(error) => failed(format_args!("{name}: {error}")),
        });
    }
    if is_accepted {
        return Ok(());
    }
    Err(format!("no member accepted the new address of {}", args.name).into())
}

fn is_down(cluster: &Cluster, name: &str) -> bool {
    cluster.surus.members.get(name).is_some_and(|member| {
        member.left || member.diagnosis.as_ref().is_some_and(|it| it.cause == Cause::Silent)
    }) || cluster.surus.votes.dead.iter().any(|it| it == name)
}

/// Sends the new address to all other members concurrently, so that a frozen daemon delays none.
fn notify_members(
    client: &Client,
    cluster: &Cluster,
    args: &MoveMember,
    wait: Duration,
) -> Vec<MemberResponse> {
    let others = cluster.surus.members.clone().into_iter().filter(|(name, _)| *name != args.name);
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
    answers.collect()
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
        let cluster = listing(&client).expect("the member list is available");
        let answers = notify_members(&client, &cluster, &args, wait);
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

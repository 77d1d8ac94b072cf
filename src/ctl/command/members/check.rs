//! `members check`: checks that all members have the same state at the same Raft index (CON-17).
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use crate::ctl::client::{Client, Endpoint, listing, parse};
use crate::ctl::render::table::line;
use crate::ctl::{Outcome, Stop};

/// Maximum number of polls for all members to have applied the same entry. Most clusters write only
/// one entry every few minutes.
const POLLS_MAX: u32 = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A member's last applied entry and the digest of its state after that entry.
type State = (u64, String);

/// Compares the members' states. An unreachable member may differ, so it also causes exit code 1.
pub fn check(client: &Client) -> Outcome {
    let members = listing(client)?.surus.members;
    for _ in 0..POLLS_MAX {
        let (mut states, mut unreachable) = (BTreeMap::new(), Vec::new());
        for (name, member) in &members {
            match state(client, Endpoint::of_member(name, &member.api_url)) {
                Some(state) => drop(states.insert(name.clone(), state)),
                None => unreachable.push(name.as_str()),
            }
        }
        if let Some(comparison) = compare_states(&states) {
            if !unreachable.is_empty() {
                eprintln!("not checked because they are unreachable: {}", unreachable.join(", "));
            }
            line(&comparison?);
            return if unreachable.is_empty() { Ok(()) } else { Err(Stop::Code(1)) };
        }
        sleep(POLL_INTERVAL);
    }
    Err("could not compare the members because new Raft log entries are being written too \
         quickly; try again when the cluster is less busy"
        .into())
}

fn state(client: &Client, member: Endpoint) -> Option<State> {
    let answer = client.get(member, "/members").and_then(parse).ok()?;
    let state = &answer["state"];
    Some((state["entry"].as_u64()?, state["digest"].as_str()?.to_owned()))
}

/// Compares the digests. Returns `None` if the members are at different entries.
fn compare_states(states: &BTreeMap<String, State>) -> Option<Outcome<String>> {
    let mut by_digest: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let entry = states.values().next().map_or(0, |(entry, _)| *entry);
    for (name, (at, digest)) in states {
        if *at != entry {
            return None;
        }
        by_digest.entry(digest).or_default().push(name);
    }
    let names = |(digest, names): (&&str, &Vec<&str>)| format!("{digest} on {}", names.join(", "));
    let text = by_digest.iter().map(names).collect::<Vec<_>>().join("; ");
    Some(match by_digest.len() {
        0 => Err("no member is reachable".into()),
        1 => Ok(format!("identical state at entry {entry}: {text}")),
        _ => Err(format!(
            "THE STATES DIFFER at entry {entry}: {text}. Stop the members that are in the \
             minority, move their raft.data_dir aside, and start them again; please report this \
             bug with their dumps"
        )
        .into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: CON-17.
    #[test]
    fn differing_members_are_reported_with_entry() {
        let comparison = |states: &[(&str, u64, &str)]| {
            let state = |(name, entry, digest): &(&str, u64, &str)| {
                (name.to_string(), (*entry, digest.to_string()))
            };
            compare_states(&states.iter().map(state).collect())
        };
        assert_eq!(comparison(&[("n1", 7, "aa"), ("n2", 8, "aa")]), None);
        let same = comparison(&[("n1", 7, "aa"), ("n2", 7, "aa")]);
        assert_eq!(same, Some(Ok("identical state at entry 7: aa on n1, n2".into())));
        match comparison(&[("n1", 7, "aa"), ("n2", 7, "bb"), ("n3", 7, "aa")]) {
            Some(Err(Stop::Error(message))) => {
                assert!(message.contains("at entry 7: aa on n1, n3; bb on n2."), "{message}");
            }
            other => panic!("{other:?}"),
        }
    }
}

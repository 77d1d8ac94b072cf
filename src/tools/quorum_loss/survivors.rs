//! Queries the other surviving daemons, so that the most up-to-date Raft log is recovered (CON-15).
use std::collections::BTreeSet;

use crate::ctl::client::{Client, Endpoint, concurrently, is_listening, listing, parse};
use surus_pure::api::bodies::status::{Status, Xlog};
use surus_pure::config::Config;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::option;

/// Another surviving node whose REST API address accepts connections.
#[derive(Clone, Debug, PartialEq)]
pub struct Survivor {
    /// The node's name, or its address if no member could be queried for the names.
    name: String,
    /// The node's log and WAL positions, or the reason why they are unknown.
    positions: Result<Positions, Problem>,
}

/// The end positions of a survivor's Raft log and WAL.
#[derive(Clone, Debug, PartialEq)]
struct Positions {
    /// Index of the last Raft log entry.
    last_index: u64,
    /// Term of that entry; `None` if the node's version does not report it.
    last_term: Option<u64>,
    /// PostgreSQL timeline; 0 if PostgreSQL does not respond.
    timeline: u64,
    /// End of the node's WAL.
    position: Lsn,
    /// Whether the node is a witness, which has no data and cannot be recovered.
    is_witness: bool,
}

/// Queries the other members. Members that do not accept connections, because their daemon is
/// stopped or their host is lost, are omitted.
pub fn query_survivors(config: &Config) -> Vec<Survivor> {
    let client = Client::of(config.clone());
    let body = listing(&client).ok().filter(|body| body.surus.quorum.is_some());
    let Some(members) = body.map(|body| body.surus.members) else {
        let found: BTreeSet<String> = client.listening().collect();
        return found.into_iter().map(|endpoint| unnamed_survivor(&client, endpoint)).collect();
    };
    let others: Vec<_> = members.iter().filter(|(name, _)| **name != config.name).collect();
    let found = concurrently(&others, |(name, member)| survivor(&client, name, &member.api_url));
    found.into_iter().flatten().collect()
}

/// Returns a survivor for a known address that accepts connections but returns no member list.
fn unnamed_survivor(client: &Client, endpoint: String) -> Survivor {
    let why = client.get(&endpoint, "/cluster").and_then(parse).err();
    Survivor {
        name: endpoint,
        positions: Err(why.unwrap_or_else(|| "the response lists no members".into())),
    }
}

/// Queries one member. Returns `None` if its address does not accept connections.
fn survivor(client: &Client, name: &str, api_url: &str) -> Option<Survivor> {
    let endpoint = Endpoint::of_member(name, api_url);
    is_listening(&endpoint.url)
        .then(|| Survivor { name: name.to_owned(), positions: positions(client, &endpoint, name) })
}

fn positions(client: &Client, endpoint: &Endpoint, name: &str) -> Result<Positions, Problem> {
    let body = client.get(endpoint, "/members").and_then(parse)?;
    let rows = body["members"].as_array().into_iter().flatten();
    // The Raft log may also contain a former member with the same name.
    let own = rows.filter(|row| row["name"] == *name);
    let last = own.filter_map(|row| {
        Some((row["log_index"].as_u64()?, row["log_term"].as_u64(), row["role"] == "witness"))
    });
    let last = last.max().ok_or("the response does not contain the end of its Raft log")?;
    let (last_index, last_term, is_witness) = last;
    // Without a quorum the status code indicates an error, but the body is still valid.
    let status = client.get(endpoint, "/patroni").ok();
    let status: Status =
        status.and_then(|answer| serde_json::from_str(&answer.body).ok()).unwrap_or_default();
    let position = status.xlog.and_then(|xlog| match xlog {
        Xlog::Primary { location } => Some(location),
        Xlog::Standby { received_location, .. } => received_location,
    });
    Ok(Positions {
        last_index,
        last_term,
        timeline: status.timeline.map_or(0, u64::from),
        position: Lsn(position.unwrap_or(0)),
        is_witness,
    })
}

/// Checks that no other survivor has, or might have, a more up-to-date Raft log than this node,
/// unless the operator has given up that survivor by name.
///
/// The second argument is the term and index of this node's last entry. As in Raft, the higher term
/// wins and then the longer log, because an old leader may have continued to append entries without
/// a majority.
///
/// # Errors
/// Returns an error that names the survivor and explains how to proceed.
pub fn check(survivors: &[Survivor], own: (u64, u64), given_up: &[String]) -> Result<(), Problem> {
    // Report a witness only if no data node is more up to date, because recovery continues with the
    // data of the recovered node.
    let mut best: Option<(bool, (u64, u64), &String)> = None;
    for Survivor { name, positions } in survivors.iter().filter(|one| !given_up.contains(&one.name))
    {
        match positions {
            Ok(positions) => {
                let end = (positions.last_term.unwrap_or(own.0), positions.last_index);
                best = best.max((end > own).then_some((!positions.is_witness, end, name)));
            }
            Err(why) => {
                return Err(problem!(
                    "{name} accepts connections, but its state could not be read: {why}; stop it \
                     and compare with `surus recover --plan` on that node, or discard the entries \
                     that only it has with `{}`",
                    option("--give-up", name)
                ));
            }
        }
    }
    let Some((has_data, theirs, name)) = best else { return Ok(()) };
    let give_up = option("--give-up", name);
    let advice = match has_data {
        true => "recover on that node, or",
        false => "it is a witness and cannot be recovered, so",
    };
    Err(problem!(
        "{name} is reachable and more up to date: its Raft log ends with entry {} of term {}, this \
         node's with entry {} of term {}; {advice} discard the entries that only it has with \
         `{give_up}`",
        theirs.1,
        theirs.0,
        own.1,
        own.0
    ))
}

/// Formats one line per survivor.
pub fn lines(survivors: &[Survivor]) -> Vec<String> {
    survivors.iter().map(line).collect()
}

fn line(Survivor { name, positions }: &Survivor) -> String {
    let Positions { last_index, last_term, timeline, position, is_witness } = match positions {
        Ok(positions) => positions,
        Err(why) => return format!("{name} listening   could not read its state: {why}"),
    };
    let of_term = last_term.map(|term| format!(" of term {term}")).unwrap_or_default();
    let data = match timeline {
        _ if *is_witness => String::from("a witness, without data"),
        0 => String::from("PostgreSQL is not responding"),
        _ => format!("WAL up to {position} on timeline {timeline}"),
    };
    format!("{name} reachable   last index {last_index}{of_term}, {data}")
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use surus_pure::config::load;

    fn survivor_with(name: &str, last_term: Option<u64>, last_index: u64) -> Survivor {
        let position = Lsn(0x500_0148);
        let positions =
            Positions { last_index, last_term, timeline: 3, position, is_witness: false };
        Survivor { name: name.into(), positions: Ok(positions) }
    }

    fn witness_with(name: &str, last_term: Option<u64>, last_index: u64) -> Survivor {
        let positions = survivor_with(name, last_term, last_index)
            .positions
            .map(|positions| Positions { timeline: 0, is_witness: true, ..positions });
        Survivor { name: name.into(), positions }
    }

    /// Spec: CON-15.
    #[test]
    fn newer_survivor_blocks_recovery_unless_given_up() {
        let survivors = [survivor_with("n2", Some(7), 90), survivor_with("n3", Some(7), 120)];
        assert_eq!(check(&survivors, (7, 120), &[]), Ok(()));
        let error = check(&survivors, (7, 100), &[]).expect_err("n3 is more up to date");
        assert!(
            error.says("n3 is reachable and more up to date") && error.says("--give-up n3"),
            "{error}"
        );
        assert_eq!(check(&survivors, (7, 100), &["n3".into()]), Ok(()));
        let line = "n3 reachable   last index 120 of term 7, WAL up to 0/5000148 on timeline 3";
        assert_eq!(lines(&survivors)[1], line);
    }

    /// `surus recover` refuses to run on a witness.
    #[test]
    fn recovery_on_witness_is_not_suggested() {
        let survivors = [witness_with("w", Some(7), 120), survivor_with("n2", Some(7), 110)];
        let error = check(&survivors, (7, 100), &[]).expect_err("both are more up to date");
        assert!(error.says("n2 is reachable") && error.says("recover on that node"), "{error}");
        let error = check(&survivors, (7, 110), &[]).expect_err("w is more up to date");
        assert!(error.says("a witness") && !error.says("recover on that node"), "{error}");
        assert!(error.says("--give-up w") && lines(&survivors)[0].ends_with("without data"));
        assert_eq!(check(&survivors, (7, 120), &[]), Ok(()));
    }

    /// An old leader continues to append entries that no majority has acknowledged.
    /// Spec: CON-15.
    #[test]
    fn higher_term_wins_over_longer_log() {
        let short = [survivor_with("n2", Some(8), 90)];
        let error =
            check(&short, (7, 120), &[]).expect_err("n2 has the entries that were committed since");
        assert!(error.says("entry 90 of term 8, this node's with entry 120 of term 7"), "{error}");
        assert_eq!(check(&[survivor_with("n2", Some(7), 120)], (8, 90), &[]), Ok(()));
        let earlier = [survivor_with("n2", None, 100)];
        assert_eq!(
            check(&earlier, (8, 100), &[]),
            Ok(()),
            "the survivor's version reports no term"
        );
        assert!(check(&earlier, (8, 90), &[]).is_err());
    }

    /// An unreadable survivor may be more up to date, whereas a lost node accepts no connections.
    #[test]
    fn unreadable_survivor_blocks_recovery_unless_given_up() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let at = listener.local_addr().expect("the listener has an address").to_string();
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let text = format!(
            "scope: s\nname: n1\nraft: {{data_dir: /absent, self_addr: '127.0.0.1:2380'}}\n\
             restapi: {{listen: '{at}'}}\n"
        );
        let config = load("surus.yml".as_ref(), &text, &Default::default())
            .expect("the configuration is valid");
        let client = Client::new(None, vec![]);
        let n2 = |at: &str| survivor(&client, "n2", &format!("http://{at}/"));
        assert_eq!(n2("127.0.0.1:1"), None);
        let endpoint = format!("http://{at}");
        for (survivors, name) in
            [(Vec::from_iter(n2(&at)), "n2"), (query_survivors(&config), endpoint.as_str())]
        {
            assert_eq!(survivors.len(), 1, "{survivors:?}");
            let error =
                check(&survivors, (7, 100), &[]).expect_err("the survivor may be more up to date");
            assert!(error.says(&format!("`--give-up {name}`")), "{error}");
            assert_eq!(check(&survivors, (7, 100), &[name.into()]), Ok(()));
        }
    }
}

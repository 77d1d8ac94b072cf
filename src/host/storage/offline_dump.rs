//! Dumps a stopped node from its state directory without modifying it.
use serde_json::{Value, json};

use super::journal::Journal;
use super::load::restored;
use super::raft_log::SledLog;
use crate::os::clock;
use crate::state_files;
use surus_pure::config::{Config, redact};
use surus_pure::consensus::recovery::quorum_loss::last_state;
use surus_pure::dump::{self, recent::bounded};
use surus_pure::problem::{Problem, ResultExt};

/// Builds the dump of a stopped node from its state directory.
///
/// # Errors
/// Returns an error that names the unreadable directory and the reason.
pub fn from_state_dir(config: &Config) -> Result<Value, Problem> {
    let dir = &config.raft.data_dir;
    let log_path = dir.join(state_files::LOG);
    let loaded = SledLog::read_stopped(&log_path)
        .context(format_args!("could not read {}", log_path.display()))?;
    let log = restored(&loaded)?;
    let cluster = last_state(&log)?;
    let journal_path = dir.join(state_files::JOURNAL);
    let machines = Journal::read_stopped(&journal_path)
        .context(format_args!("could not read {}", journal_path.display()))?;
    let records = machines.into_iter().map(|(flow, records)| {
        (flow, records.into_iter().map(|(_, record)| record).collect::<Vec<Value>>())
    });
    let machine = |(flow, rows): (String, Vec<Value>)| {
        let state = rows.last().map(|last| &last["to"]);
        json!({"flow": flow, "state": state, "transitions": rows})
    };
    let machines: Vec<Value> = bounded(records.collect()).into_iter().map(machine).collect();
    let version = cluster.member_named(&config.name).map(|(_, member)| &member.version);
    Ok(json!({
        "schema": 1,
        "node": config.name,
        "scope": config.scope,
        "version": version,
        "wall": clock::wall(),
        "now_ms": clock::now(),
        "verdict": {"running": false, "sentence": "the daemon is stopped; this is its state directory"},
        "raft": {
            "id": loaded.identity.as_ref().map(|i| i.raft_id),
            "cluster_id": loaded.identity.as_ref().and_then(|i| i.cluster_id.clone()),
            "term": log.hard_state.term,
            "commit": log.hard_state.commit,
            "first_index": log.first(),
            "last_index": log.last().0,
            "voters": log.conf_state.voters.to_vec(),
            "learners": log.conf_state.learners.to_vec(),
        },
        "cluster": redact::redacted(&json!(cluster)),
        "machines": machines,
        "config": dump::configuration(config),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::raft_log::Identity;
    use surus_pure::config::load;

    /// The transitions show what the daemon did before it stopped.
    #[test]
    fn dump_of_stopped_node_contains_all_transitions() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut log, _) = SledLog::open(&dir.path().join("log")).expect("the log opens");
        log.write_identity(&Identity { raft_id: 7, ..Identity::default() })
            .expect("the log is writable");
        let mut journal = Journal::open(&dir.path().join("journal")).expect("the journal opens");
        for seq in 1..=53 {
            journal.append("node", seq, &json!({ "to": seq })).expect("the journal is writable");
        }
        drop((log, journal));
        let text = format!(
            "scope: s\nname: n\nraft: {{data_dir: '{}', self_addr: 'h:2'}}\nrestapi: {{listen: 'h:1'}}\n",
            dir.path().display()
        );
        let config = load("surus.yml".as_ref(), &text, &Default::default())
            .expect("the configuration is valid");
        let dump = from_state_dir(&config).expect("the dump succeeds");
        let node = &dump["machines"][0];
        assert_eq!((&node["flow"], &node["state"]), (&json!("node"), &json!(53)));
        assert_eq!(node["transitions"][0], json!({ "to": 1 }));
    }
}

//! Lists what a prediction assumes, because the dump does not show it or the simulator does not
//! model it.
use super::condition::Condition;
use super::dump::{Dumped, DumpedMember};
use surus_pure::api::format::units::size;

/// A smaller lag or replay backlog is not worth a note.
const NOTED_BYTES_MIN: u64 = 1 << 20;

const GENERAL: [&str; 3] = [
    "every start, promotion, rewind and hook of a working member is assumed to succeed at once",
    "clients are assumed to reach every member, and to write only a little",
    "the guard is assumed to be able to suspend PostgreSQL; `surus doctor --all` checks this",
];

/// Returns one sentence for each assumption.
pub(super) fn assumptions(dumped: &Dumped) -> Vec<String> {
    let mut notes = Vec::new();
    if dumped.members.iter().all(|member| member.facts.is_none()) {
        notes.push("the dump is from a stopped daemon, and has no report from any member".into());
    }
    for member in &dumped.members {
        notes.extend(member.condition.note(&member.name, member.has_data));
        if matches!(member.condition, Condition::Running(_)) {
            notes.extend(of_server(member));
        }
    }
    for (one, other) in &dumped.cuts {
        let (one, other) = (&dumped.members[*one].name, &dumped.members[*other].name);
        notes.push(format!("{one} and {other} are not connected; this is assumed to last"));
    }
    if dumped.is_standby_cluster() {
        notes.push("the source of this standby cluster is assumed to be reachable".into());
    }
    if dumped.config["watchdog"]["mode"] == "automatic" {
        notes.push("the hosts are assumed to have no watchdog device, which can reset them".into());
    }
    notes.extend(GENERAL.map(String::from));
    notes
}

fn of_server(member: &DumpedMember) -> impl Iterator<Item = String> {
    let (name, sql) = (&member.name, member.sql());
    let backlog = sql.map_or(0, |sql| sql.receive_lsn.since(sql.replay_lsn));
    let primary = sql.filter(|sql| !sql.in_recovery);
    let waiting = primary.filter(|sql| !sql.synchronous_standby_names.is_empty());
    [
        (member.lag_bytes >= NOTED_BYTES_MIN).then(|| {
            let lag = size(member.lag_bytes);
            format!("{name} lags by {lag}; this is assumed to last until commits wait for it")
        }),
        (backlog >= NOTED_BYTES_MIN).then(|| {
            format!("{name} must replay {} before a promotion; the times omit this", size(backlog))
        }),
        waiting.filter(|sql| !sql.names_are_ours).map(|_| {
            format!("{name} has its own synchronous_standby_names; the waits for it are omitted")
        }),
        waiting.filter(|sql| ["off", "local"].contains(&sql.synchronous_commit.as_str())).map(
            |_| {
                format!(
                    "synchronous_commit is assumed to be on, but is not on {name}; more can be lost"
                )
            },
        ),
    ]
    .into_iter()
    .flatten()
}

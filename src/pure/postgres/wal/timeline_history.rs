//! Parses timeline histories and determines whether the local WAL has diverged from the leader's.
use serde::{Deserialize, Serialize};

use super::lsn::Lsn;
use crate::problem::{Problem, problem};

/// A timeline switch in a server's history: `timeline` ended at `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    /// The timeline that ended.
    pub timeline: u32,
    /// The LSN at which the next timeline started.
    pub at: Lsn,
}

/// A server's timeline and its history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The system identifier in decimal digits, as pg_controldata prints it.
    pub system_identifier: String,
    pub timeline: u32,
    /// The end of the server's WAL at the time of the query.
    pub position: Lsn,
    /// The timeline switches, oldest first; empty on timeline 1.
    pub history: Vec<Switch>,
}

/// Parses a `0000000N.history` file, which has `timeline LSN reason` lines and `#` comments.
pub fn parse(text: &str) -> Result<Vec<Switch>, Problem> {
    let mut switches: Vec<Switch> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let mut words = line.split_whitespace();
        let Some(first) = words.next().filter(|word| !word.starts_with('#')) else { continue };
        let wrong = |what: &str| problem!("timeline history, line {}: {what}", number + 1);
        let timeline = first.parse().map_err(|_| wrong(&format!("`{first}` is not a timeline")))?;
        let at = words.next().ok_or_else(|| wrong("the switch point is missing"))?;
        let at = at.parse().map_err(|problem: Problem| wrong(&problem.to_string()))?;
        if switches.last().is_some_and(|last| last.timeline >= timeline) {
            return Err(wrong("timeline IDs must be in increasing order"));
        }
        switches.push(Switch { timeline, at });
    }
    Ok(switches)
}

/// Content of the placeholder history file for a skipped timeline. It lists no parent timelines.
pub const PLACEHOLDER_HISTORY: &str =
    "# set aside by Surus: an earlier leader may have begun this timeline\n";

/// Returns true for a history without entries. PostgreSQL never creates a parentless timeline.
pub fn is_placeholder(text: &str) -> bool {
    parse(text).is_ok_and(|switches| switches.is_empty())
}

/// Returns the history lines for timelines older than `timeline`.
pub fn before(text: &str, timeline: u32) -> String {
    let older = |line: &&str| {
        let number = line.split_whitespace().next().and_then(|word| word.parse::<u32>().ok());
        number.is_some_and(|number| number < timeline)
    };
    text.split_inclusive('\n').filter(older).collect()
}

/// Returns the timeline ID of a history file name in pg_wal.
pub fn file_number(name: &str) -> Option<u32> {
    let number = name.strip_suffix(".history").filter(|number| number.len() == 8)?;
    u32::from_str_radix(number, 16).ok()
}

/// How the local server's last run ended, as far as it affects divergence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastRun {
    /// A primary that wrote its shutdown checkpoint record at this LSN.
    CleanPrimary { checkpoint: Lsn },
    /// A primary that crashed, so the end of its WAL is unknown.
    CrashedPrimary,
    /// A standby that replayed, or must replay, up to this LSN.
    Standby { end: Lsn },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// True if the local WAL is not, or may not be, part of the leader's history.
    pub yes: bool,
    pub because: String,
}

/// Detects a timeline ID collision and describes how the two histories of `timeline` differ. Two
/// nodes that are out of contact can create timelines with the same ID. Returns `None` if the
/// histories match, or if the local history file is missing and they cannot be compared.
pub fn timeline_collision(
    timeline: u32,
    ours: Option<&[Switch]>,
    leader: &Lineage,
) -> Option<String> {
    let before = |switch: &&Switch| switch.timeline < timeline;
    let theirs: Vec<Switch> = leader.history.iter().filter(before).copied().collect();
    let ours: Vec<Switch> = ours?.iter().filter(before).copied().collect();
    if timeline > leader.timeline || ours == theirs {
        return None;
    }
    // Show only the point where the histories diverge, because there may be hundreds of timelines.
    let common = ours.iter().zip(&theirs).take_while(|(own, their)| own == their).count();
    let branch = |switches: &[Switch]| {
        let step = |s: &Switch| format!("{} at {}", s.timeline, s.at);
        let parts = switches.iter().skip(common.saturating_sub(1)).take(2);
        parts.map(step).collect::<Vec<_>>().join(", ")
    };
    let is_shared = leader.history.iter().any(|it| it.timeline == timeline);
    let finding = match is_shared || timeline == leader.timeline {
        true => format!("timeline ID {timeline} is in use twice"),
        false => format!("timeline {timeline} is on another branch"),
    };
    Some(format!(
        "{finding}: the leader's history has {}, but the local history has {}",
        branch(&theirs),
        branch(&ours)
    ))
}

/// Detects two different histories of one timeline that have the same parents. Every leader creates
/// its own timeline, so this happens only if an operator made one of the servers a primary, either
/// by promoting it at the LSN where the other timeline started or without a promotion. A timeline
/// that was written `by_hand`, never under a lease, is not part of the leader's history either.
/// Returns `None` if the local history is the leader's.
pub fn concurrent_writes(
    timeline: u32,
    left: LastRun,
    by_hand: bool,
    leader: &Lineage,
) -> Option<String> {
    let was_primary = !matches!(left, LastRun::Standby { .. });
    let has_left = leader.history.iter().any(|switch| switch.timeline == timeline);
    (was_primary && timeline == leader.timeline || by_hand && has_left).then(|| {
        format!(
            "both this server and the leader accepted writes on timeline {timeline}, so their \
             histories differ"
        )
    })
}

/// Returns the point at which WAL that extends to `end` on `ours` has left the history `theirs`.
/// Each is a timeline with its switches, oldest first.
pub fn passed_fork(ours: (u32, &[Switch]), end: Lsn, theirs: (u32, &[Switch])) -> Option<Switch> {
    // A backup may lack the history file of its timeline.
    let first = ours.1.first().map_or(ours.0, |switch| switch.timeline);
    let [ours, theirs] = [ours, theirs].map(|(timeline, switches)| {
        switches.iter().copied().chain([Switch { timeline, at: Lsn(u64::MAX) }])
    });
    let pairs = ours.zip(theirs.skip_while(|switch| switch.timeline < first));
    let mut fork = None;
    for (own, other) in pairs.take_while(|(own, other)| own.timeline == other.timeline) {
        fork = Some(Switch { at: own.at.min(other.at), ..own });
        if own != other {
            break;
        }
    }
    fork.filter(|fork| fork.at < end)
}

/// Determines whether a server on `timeline`, whose last run ended as `left`, has diverged from
/// `leader`. `ours` is the local history of that timeline.
///
/// Reports no divergence only if all local WAL is part of the leader's history. Any uncertainty is
/// reported as divergence.
pub fn divergence(
    timeline: u32,
    ours: Option<&[Switch]>,
    left: LastRun,
    leader: &Lineage,
) -> Divergence {
    let answer = |yes, because| Divergence { yes, because };
    if let Some(because) = timeline_collision(timeline, ours, leader) {
        return answer(true, because);
    }
    if timeline > leader.timeline {
        return answer(
            true,
            format!(
                "this server is on timeline {timeline}, but the leader is only on timeline {}",
                leader.timeline
            ),
        );
    }
    if timeline == leader.timeline {
        return answer(
            false,
            format!("this server and the leader are both on timeline {timeline}"),
        );
    }
    let Some(switch) = leader.history.iter().find(|switch| switch.timeline == timeline) else {
        return answer(true, format!("timeline {timeline} is not in the leader's history"));
    };
    let at = switch.at;
    match left {
        LastRun::CrashedPrimary => answer(
            true,
            format!(
                "a crashed primary may have written past the end of timeline {timeline} at {at}"
            ),
        ),
        LastRun::CleanPrimary { checkpoint } if at > checkpoint => answer(
            false,
            format!(
                "the local shutdown checkpoint {checkpoint} precedes the leader's timeline switch \
                 at {at}"
            ),
        ),
        LastRun::CleanPrimary { checkpoint } => answer(
            true,
            format!(
                "the leader left timeline {timeline} at {at}, before the local WAL ends with the \
                 shutdown checkpoint at {checkpoint}"
            ),
        ),
        LastRun::Standby { end } if end <= at => answer(
            false,
            format!("the local WAL ends at {end}, not past the leader's timeline switch at {at}"),
        ),
        LastRun::Standby { end } => answer(
            true,
            format!(
                "the leader left timeline {timeline} at {at}, but the local WAL extends to {end}"
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn leader(timeline: u32, history: &[(u32, u64)]) -> Lineage {
        let history =
            history.iter().map(|&(timeline, at)| Switch { timeline, at: Lsn(at) }).collect();
        Lineage { system_identifier: "1".into(), timeline, position: Lsn(0), history }
    }

    #[test]
    fn parses_history_file() {
        let text = "1\t0/5000000\tno recovery target specified\n\n# a remark\n3\t0/6000148\tx\n";
        let switches = parse(text).expect("whole");
        assert_eq!(switches[0], Switch { timeline: 1, at: Lsn(0x500_0000) });
        assert_eq!(switches[1].timeline, 3);
        assert!(parse("1\n").expect_err("no lsn").says("line 1"));
        assert!(parse("2\t0/1\n1\t0/2\n").expect_err("backwards").says("line 2"));
    }

    #[test]
    fn clean_primary_follows_if_its_checkpoint_was_replayed() {
        let primary = |at| LastRun::CleanPrimary { checkpoint: Lsn(at) };
        let leader = leader(2, &[(1, 100)]);
        assert!(!divergence(1, None, primary(28), &leader).yes);
        assert!(divergence(1, None, primary(100), &leader).yes);
        assert!(divergence(1, None, primary(128), &leader).yes);
        assert!(!divergence(2, None, primary(128), &leader).yes);
    }

    #[test]
    fn standby_follows_if_not_past_switch_point() {
        let standby = |at| LastRun::Standby { end: Lsn(at) };
        let leader = leader(3, &[(1, 100), (2, 200)]);
        assert!(!divergence(1, None, standby(100), &leader).yes);
        assert!(divergence(1, None, standby(101), &leader).yes);
        assert!(!divergence(2, None, standby(150), &leader).yes);
    }

    /// The old leader and a replica that was out of contact with it both created timeline 3.
    #[test]
    fn timeline_id_collision_is_divergence() {
        let theirs = leader(4, &[(1, 100), (2, 200), (3, 900)]);
        let standby = LastRun::Standby { end: Lsn(250) };
        let switch = |timeline, at| Switch { timeline, at: Lsn(at) };
        let ours = [switch(1, 100), switch(2, 180)];
        assert!(!divergence(3, None, standby, &theirs).yes);
        assert!(!divergence(3, Some(&[switch(1, 100), switch(2, 200)]), standby, &theirs).yes);
        let answer = divergence(3, Some(&ours), standby, &theirs);
        assert!(answer.yes && answer.because.contains("is in use twice"), "{answer:?}");
        let same_number = leader(3, &[(1, 100), (2, 200)]);
        assert!(divergence(3, Some(&ours), standby, &same_number).yes);
        assert!(divergence(3, Some(&ours), LastRun::CrashedPrimary, &same_number).yes);
        assert!(!divergence(1, Some(&[]), LastRun::Standby { end: Lsn(50) }, &same_number).yes);
    }

    /// `standby.signal` was removed in a pause, or two standbys were promoted at the same position.
    #[test]
    fn second_primary_on_leader_timeline_has_diverged() {
        let (leader, checkpoint) = (leader(2, &[(1, 100)]), Lsn(90));
        let is_concurrent =
            |timeline, left| concurrent_writes(timeline, left, false, &leader).is_some();
        assert!(
            is_concurrent(2, LastRun::CrashedPrimary)
                && is_concurrent(2, LastRun::CleanPrimary { checkpoint })
        );
        assert!(!is_concurrent(2, LastRun::Standby { end: Lsn(90) }), "a standby only streamed");
        assert!(
            !is_concurrent(1, LastRun::CrashedPrimary),
            "a former leader is evaluated by its switch point"
        );
        assert!(
            concurrent_writes(1, LastRun::CrashedPrimary, true, &leader).is_some(),
            "the server never held the lease"
        );
    }

    #[test]
    fn collision_message_shows_only_diverging_switches() {
        let branch = |last: u64| -> Vec<(u32, u64)> {
            (1..=255_u32).map(|n| (n, u64::from(n) << 8)).chain([(256, last)]).collect()
        };
        let ours = leader(257, &branch(0x1_0001)).history;
        let because = timeline_collision(257, Some(&ours), &leader(258, &branch(0x1_0002)));
        let parts = "the leader's history has 255 at 0/FF00, 256 at 0/10002, but the local history has \
             255 at 0/FF00, 256 at 0/10001";
        assert_eq!(because, Some(format!("timeline 257 is on another branch: {parts}")));
    }

    #[test]
    fn uncertain_cases_are_divergence() {
        let leader = leader(3, &[(1, 100)]);
        assert!(divergence(1, None, LastRun::CrashedPrimary, &leader).yes);
        assert!(!divergence(3, None, LastRun::CrashedPrimary, &leader).yes);
        assert!(divergence(2, None, LastRun::Standby { end: Lsn(0) }, &leader).yes);
        assert!(divergence(4, None, LastRun::Standby { end: Lsn(0) }, &leader).yes);
    }

    proptest! {
        #[test]
        fn wal_missing_on_leader_is_always_divergence(
            timeline in 1u32..6, end in 0u64..300, one in 1u64..100, two in 100u64..200,
        ) {
            let leader = leader(3, &[(1, one), (2, two)]);
            let kept = match timeline { 1 => one, 2 => two, 3 => u64::MAX, _ => 0 };
            let standby = divergence(timeline, None, LastRun::Standby { end: Lsn(end) }, &leader);
            prop_assert!(standby.yes || end <= kept);
            let primary = LastRun::CleanPrimary { checkpoint: Lsn(end) };
            prop_assert!(divergence(timeline, None, primary, &leader).yes || end < kept);
        }

        #[test]
        fn history_round_trips(starts in proptest::collection::vec(1u64..1 << 40, 0..5)) {
            let text: String = starts.iter().enumerate()
                .map(|(index, at)| format!("{}\t{}\twhy\n", index + 1, Lsn(*at))).collect();
            let switches = parse(&text).expect("whole");
            prop_assert_eq!(switches.iter().map(|s| s.at.0).collect::<Vec<_>>(), starts);
        }
    }

    #[test]
    fn before_returns_lines_of_older_timelines() {
        let text = "1\t0/1\tone\n2\t0/2\ttwo\n5\t0/5\tfive\n";
        assert_eq!(before(text, 5), "1\t0/1\tone\n2\t0/2\ttwo\n");
        assert_eq!((&*before(text, 1), &*before(text, 9)), ("", text));
    }

    #[test]
    fn skipped_timeline_has_no_parents() {
        assert!(
            is_placeholder(PLACEHOLDER_HISTORY)
                && !is_placeholder("1\t0/1\tone\n")
                && !is_placeholder("x")
        );
        assert_eq!((file_number("0000000A.history"), file_number("A.history")), (Some(10), None));
        assert_eq!(file_number("00000001000000000000000A"), None);
    }
}

//! Describes consensus events for the daemon's log, and assigns their levels.
//!
//! Every node logs the changes of the replicated state that concern an operator, so the log of any
//! surviving node explains a failover. Raft's bookkeeping is logged at DEBUG.
use std::collections::BTreeSet;

use serde_json::Value;
use tracing::Level;

use surus_pure::cluster::failover::cause::Cause;
use surus_pure::cluster::failover::phases::LeaderChange;
use surus_pure::cluster::failover::previous::follows_planned_end;
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::state::peers;
use surus_pure::cluster::state::{ClusterState, Decision, FailoverRequest, Purpose, Sync};
use surus_pure::consensus::event::ConsensusEvent;
use surus_pure::stored::lease_reason::Reason;
use surus_pure::view::View;

/// Maximum number of changed configuration keys that a line lists.
const KEYS_MAX: usize = 10;

type Line = (Level, String);

/// The replicated state around the entries that one input has applied.
pub(super) struct Batch<'a> {
    /// The view that was published before these entries.
    pub(super) before: &'a View,
    pub(super) after: &'a ClusterState,
}

impl Batch<'_> {
    /// Returns the level and the text of the log line for `event`.
    pub(super) fn describe(&self, event: &ConsensusEvent) -> Line {
        use ConsensusEvent::*;
        // A node that joins applies the entries from before its admission, which are not news.
        let is_member = self.before.cluster.members.contains_key(&self.before.own_id);
        let level = match event {
            Applied { command, .. } if is_member => match self.command(command) {
                Some(line) => return line,
                None => self.lease_level(command),
            },
            LossKnown { loss } if is_member && loss.bytes > 0 => Level::WARN,
            LossKnown { .. } if is_member => Level::INFO,
            Applied { .. } | LossKnown { .. } => Level::DEBUG,
            Refused { .. } | Replayed { .. } | BecameArbiter { .. } => Level::DEBUG,
            Founded
            | JoinRequested { .. }
            | Joined
            | RemovalProposed { .. }
            | ForgottenRemovalProposed { .. }
            | MemberRemoved { .. }
            | VoteChanged { .. } => Level::INFO,
            JoinRefused { .. }
            | NameRefused { .. }
            | MessageRejected { .. }
            | SteppedDown
            | LinkFailed { .. }
            | DeadVoterDemotionProposed { .. }
            | FailsafeBegan
            | FailsafeEnded { .. } => Level::WARN,
            FoundingBlocked { .. } => Level::ERROR,
        };
        (level, event.to_string())
    }

    /// Returns the level of a step in a change of primary, and DEBUG for any other command. A node
    /// that catches up after an absence reports only the latest change.
    fn lease_level(&self, command: &Command) -> Level {
        use Command::*;
        let latest = self.after.epoch;
        match command {
            LeaseOver { epoch, .. } | Release { epoch, .. } if epoch + 1 < latest => Level::DEBUG,
            Grant { epoch, .. } if *epoch < latest => Level::DEBUG,
            // `status_log` warns if a planned change leaves the cluster without a primary.
            Release { reason, .. } if Reason::decode(reason).cause == Cause::DaemonStopped => {
                Level::INFO
            }
            Grant { decision, .. } if follows_planned_end(decision) => Level::INFO,
            NobodyEligible { decision }
                if self.is_news(decision) && follows_planned_end(decision) =>
            {
                Level::INFO
            }
            Release { shutdown: None, hand_over_to: None, carried_out: false, .. }
            | LeaseOver { .. } => Level::WARN,
            Grant { epoch, purpose: Purpose::Lead, .. } if self.is_failover(*epoch) => Level::WARN,
            Release { .. } | Grant { .. } => Level::INFO,
            NobodyEligible { decision } if self.is_news(decision) => Level::WARN,
            _ => Level::DEBUG,
        }
    }

    /// Returns the line for an applied command whose own description is meant for developers.
    fn command(&self, command: &Command) -> Option<Line> {
        use Command::*;
        Some(match command {
            NotePhases { change } if change.epoch == self.after.epoch => outage(change)?,
            AddHistory { row, timeline, .. } if !row.new_leader.is_empty() => info(format!(
                "{} started timeline {timeline}, which branches off timeline {} at {}",
                row.new_leader, row.timeline, row.lsn
            )),
            Initialised { system_identifier, .. } => {
                info(format!("cluster initialized with system identifier {system_identifier}"))
            }
            InitialiseFailed { node, reason, .. } => {
                warning(format!("{node} failed to create the cluster: {reason}"))
            }
            SetConfig { .. } | PatchConfig { .. } => self.config_change()?,
            SetFailover { request } => info(requested(request)),
            SwitchToSite { request, site } => info(format!("{} (site {site})", requested(request))),
            SetDrainedSwitchover { request, .. } => {
                info(format!("{} (only if drained)", requested(request)))
            }
            ClearFailover { .. } => info("the switchover or failover request was removed"),
            SetSync { sync, .. } if *sync != self.before.cluster.sync => {
                info(sync.as_ref().map_or("synchronous mode is off".into(), synchronous))
            }
            KeepMember { id, reason } => {
                warning(format!("{} was not removed: {reason}", self.after.name_of(*id)?))
            }
            LeaderIsDown { epoch } | ReplaceLeader { epoch, .. } => {
                warning(format!("the operator declared primary {} down", self.winner(*epoch)?))
            }
            EndPause { .. } => info("the pause has ended; automatic failover is enabled"),
            Peers(change @ peers::Change::TakenOver(_)) => warning(change.to_string()),
            Peers(change) => info(change.to_string()),
            PromoteCluster { .. } => info("promotion of this standby cluster was requested"),
            LeaveStandby { .. } => info("this cluster is now a primary cluster"),
            Demoted { shutdown, .. } if shutdown.timeline == 0 => {
                info("the handover token was discarded, because the other site has been promoted")
            }
            Demoted { shutdown, .. } => info(format!(
                "this cluster was demoted to a standby cluster on timeline {} at {}",
                shutdown.timeline, shutdown.optime
            )),
            _ => return None,
        })
    }

    /// Returns the name of the member that was granted the lease of `epoch`.
    fn winner(&self, epoch: u64) -> Option<&str> {
        let of_epoch = self.after.decisions.iter().filter(|decision| decision.epoch == epoch);
        of_epoch.rev().find_map(|decision| decision.winner.as_deref())
    }

    /// Returns true if the grant of `epoch` replaces the primary without an operator's request.
    fn is_failover(&self, epoch: u64) -> bool {
        let before = &self.before.cluster;
        // The release for a switchover may be applied in the same batch as its grant.
        let is_requested =
            before.failover.is_some() && (before.failover_in_force || before.lease.is_some());
        let previous = self.winner(epoch.saturating_sub(1));
        !is_requested && previous.is_some() && previous != self.winner(epoch)
    }

    /// Returns false if an election without a winner is obsolete or repeats the previous one.
    fn is_news(&self, decision: &Decision) -> bool {
        let rules = |of: &Decision| -> Vec<String> {
            of.verdicts.iter().map(|verdict| verdict.rule.clone()).collect()
        };
        let is_same =
            |last: &Decision| last.epoch == decision.epoch && rules(last) == rules(decision);
        decision.epoch > self.after.epoch
            && !self.before.cluster.decisions.last().is_some_and(is_same)
    }

    /// Names the changed keys of the dynamic configuration. Values are omitted, as they may be
    /// secret.
    fn config_change(&self) -> Option<Line> {
        let (before, after) = (self.before.cluster.config.as_ref()?, self.after.config.as_ref()?);
        let mut keys = changed_keys("", before, after);
        if keys.len() > KEYS_MAX {
            let more = keys.split_off(KEYS_MAX).len();
            keys.push(format!("and {more} more"));
        }
        let list = keys.join(", ");
        (!keys.is_empty()).then(|| info(format!("the dynamic configuration was changed: {list}")))
    }
}

fn info(text: impl Into<String>) -> Line {
    (Level::INFO, text.into())
}

fn warning(text: String) -> Line {
    (Level::WARN, text)
}

fn requested(request: &FailoverRequest) -> String {
    let to = request.candidate.as_deref().unwrap_or("the best candidate");
    let what = match &request.leader {
        Some(from) => format!("switchover from {from} to {to}"),
        None => format!("failover to {to}"),
    };
    match &request.scheduled_at {
        Some(at) => format!("{what} was scheduled for {at}"),
        None => format!("{what} was requested"),
    }
}

fn outage(change: &LeaderChange) -> Option<Line> {
    let seconds = change.phases.writable? as f64 / 1000.0;
    Some(info(format!(
        "{} accepts writes {seconds:.1} s after the previous primary's last heartbeat",
        change.leader
    )))
}

fn synchronous(sync: &Sync) -> String {
    let (leader, standbys) = (&sync.leader, sync.sync_standby.join(", "));
    match sync.quorum {
        _ if standbys.is_empty() => format!(
            "no standby is known to have all commits of {leader}, so none is eligible for \
             automatic failover"
        ),
        0 => format!("synchronous standbys of {leader}: {standbys}"),
        lacking => format!("synchronous standbys of {leader}: all but {lacking} of {standbys}"),
    }
}

/// Returns the dotted names of the keys below `path` whose values differ.
fn changed_keys(path: &str, before: &Value, after: &Value) -> Vec<String> {
    if before == after {
        return Vec::new();
    }
    let sections = [before, after].into_iter().filter_map(Value::as_object);
    let keys: BTreeSet<&String> = sections.flat_map(|it| it.keys()).collect();
    if keys.is_empty() {
        return vec![path.to_owned()];
    }
    let dot = if path.is_empty() { "" } else { "." };
    let below =
        |key: &String| changed_keys(&format!("{path}{dot}{key}"), &before[key], &after[key]);
    keys.into_iter().flat_map(below).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use surus_pure::cluster::state::{Initialize, Member, MemberVerdict};

    fn decision(epoch: u64, winner: Option<&str>) -> Decision {
        let verdict = MemberVerdict {
            member: "c".into(),
            outcome: "refused".into(),
            rule: "lags".into(),
            inputs: String::new(),
        };
        let (winner, verdicts) = (winner.map(str::to_owned), vec![verdict]);
        Decision { epoch, winner, reason: "it is ahead".into(), verdicts, at: String::new() }
    }

    /// Returns a member's view of a cluster in which these members held the lease in turn.
    fn after_leaders(leaders: &[&str]) -> View {
        let cluster = ClusterState {
            members: [(0, Member::default())].into(),
            initialize: Initialize::Done { system_identifier: "7".into() },
            epoch: leaders.len() as u64,
            decisions: (1..).zip(leaders).map(|(at, name)| decision(at, Some(name))).collect(),
            ..ClusterState::default()
        };
        View { cluster, ..View::default() }
    }

    fn line(before: &View, after: &View, command: Command) -> Line {
        let batch = Batch { before, after: &after.cluster };
        batch.describe(&ConsensusEvent::Applied { index: 9, command: Box::new(command) })
    }

    fn expiry() -> Command {
        Command::LeaseOver { epoch: 1, reason: "it is down".into(), last: None, judged_at: None }
    }

    #[test]
    fn change_of_primary_is_a_warning_unless_requested() {
        let grant = Command::Grant {
            epoch: 2,
            holder: 2,
            ttl_ms: 5000,
            purpose: Purpose::Lead,
            decision: decision(2, Some("b")),
            timeline: 2,
            copy: None,
            config_version: None,
        };
        let (mut before, after) = (after_leaders(&["a"]), after_leaders(&["a", "b"]));
        assert_eq!(line(&before, &before, expiry()).0, Level::WARN);
        assert_eq!(line(&before, &after, grant.clone()).0, Level::WARN);
        before.cluster.failover = Some(FailoverRequest::default());
        before.cluster.failover_in_force = true;
        assert_eq!(line(&before, &after, grant).0, Level::INFO);
    }

    /// Otherwise a node that joins or returns would raise alerts for failovers of the past.
    #[test]
    fn obsolete_failover_is_debug() {
        let (first, later) = (after_leaders(&["a"]), after_leaders(&["a", "b", "a"]));
        assert_eq!(line(&first, &later, expiry()).0, Level::DEBUG);
        assert_eq!(line(&View::default(), &first, expiry()).0, Level::DEBUG);
    }

    #[test]
    fn election_without_winner_is_a_warning_once() {
        let mut view = after_leaders(&["a"]);
        let command = || Command::NobodyEligible { decision: decision(2, None) };
        assert_eq!(line(&view, &view, command()).0, Level::WARN);
        view.cluster.decisions.push(decision(2, None));
        assert_eq!(line(&view, &view, command()).0, Level::DEBUG);
    }

    #[test]
    fn configuration_change_names_keys_without_values() {
        let (mut before, mut after) = (after_leaders(&["a"]), after_leaders(&["a"]));
        before.cluster.config = Some(json!({"ttl": 5, "pause": true}));
        after.cluster.config = Some(json!({"ttl": 5, "standby_cluster": {"password": "zebra"}}));
        assert_eq!(
            line(&before, &after, Command::PatchConfig { patch: Value::Null }),
            info("the dynamic configuration was changed: pause, standby_cluster.password")
        );
    }
}

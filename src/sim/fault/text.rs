//! Describes faults in plain English for failure reports.
use std::fmt;

use super::{Fault, Tag};

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(request) = self.request() {
            return write!(f, "the operator {request}");
        }
        match self.of_process().or_else(|| self.of_host()).or_else(|| self.elsewhere()) {
            Some(text) => f.write_str(&text),
            None => write!(f, "{self:?}"),
        }
    }
}

impl Fault {
    /// Returns the text that follows "the operator", or `None` if the fault is not an operator
    /// action.
    fn request(&self) -> Option<String> {
        Some(match self {
            Fault::Switchover => "asks for a switchover".into(),
            Fault::Order { target, failover, in_ms } => {
                let what = if *failover { "failover" } else { "switchover" };
                format!("orders a {what} to {target}, in {in_ms} ms")
            }
            Fault::Patch(settings) => {
                format!("changes {}", serde_json::to_string(settings).unwrap_or_default())
            }
            Fault::Tag { target, tag: Tag::Nothing } => format!("takes the tags of {target} out"),
            Fault::Tag { target, tag } => format!("tags {target} with {tag:?}"),
            Fault::Pause { ms } => format!("pauses the cluster, and resumes {ms} ms later"),
            Fault::Resume => "resumes".into(),
            Fault::PromoteByHand { target } => {
                format!("promotes {target} by hand, or the next node where that leads")
            }
            Fault::StartByHand { target } => format!("starts PostgreSQL of {target} by hand"),
            Fault::ReplaceLeader { target } => {
                format!("says that the leader is down, and orders a failover to {target}")
            }
            Fault::Stop { target, ms } => {
                format!("stops {target}, and starts it again {ms} ms later")
            }
            Fault::Reinitialize { target } => format!("reinitializes {target}"),
            Fault::CancelBuild { target } => format!("calls off the copy on {target}"),
            Fault::Restart { target } => format!("restarts PostgreSQL of {target}"),
            Fault::RemoveAlive { target, .. } => format!("removes {target}, which runs"),
            Fault::MoveNode { target } => {
                format!("gives {target} another address, and tells it to the others")
            }
            _ => return None,
        })
    }

    fn of_process(&self) -> Option<String> {
        Some(match self {
            Fault::KillDaemon { target, back_ms } => {
                format!("the daemon of {target} is killed, and started again {back_ms} ms later")
            }
            Fault::Freeze { target, ms } => format!("the daemon of {target} is frozen for {ms} ms"),
            Fault::KillPostgres { target } => format!("PostgreSQL of {target} is killed"),
            Fault::Journal { target, fate } => {
                format!("the next record of {target}'s journal: {fate:?}")
            }
            Fault::TakePort { target, ms } => {
                format!("another program has the port of PostgreSQL on {target} for {ms} ms")
            }
            Fault::DelayReplay { target, ms } => {
                format!("a standby that is started on {target} replays nothing for {ms} ms")
            }
            Fault::FailOperations { target, count } => {
                format!("whatever {target} begins next fails, {count} times")
            }
            Fault::HangOperations { target, count } => {
                format!("whatever {target} begins next hangs, {count} times")
            }
            Fault::RemoveData { target } => {
                format!("somebody removes the data under the server of {target}")
            }
            Fault::MoveData { target, ms } => {
                format!("the data directory of {target} is moved away for {ms} ms")
            }
            Fault::LoseData { target } => format!("the data directory of {target} is gone"),
            _ => return None,
        })
    }

    fn of_host(&self) -> Option<String> {
        Some(match self {
            Fault::PowerCut { target, ms } => format!("{target} has no power for {ms} ms"),
            Fault::StickDisk { target, ms } => format!("the disk of {target} is stuck for {ms} ms"),
            Fault::Sleep { target, ms } => format!("the host of {target} is suspended for {ms} ms"),
            Fault::WipeState { target, ms } => {
                format!("{target} loses its state directory and its daemon, back in {ms} ms")
            }
            Fault::Replace { target, ms } => {
                format!("another machine takes the place of {target} {ms} ms later")
            }
            Fault::RemoveMember { target, .. } => format!("{target} is lost for good and removed"),
            Fault::Stranger { target, runs: true } => {
                format!("another cluster runs on the data directory of {target}")
            }
            Fault::Stranger { target, .. } => {
                format!("another cluster's data lies in the data directory of {target}")
            }
            Fault::ComesLate { node, ms } => {
                format!("n{node} is switched on only {ms} ms after the others")
            }
            _ => return None,
        })
    }

    /// Describes faults of the network and the other site.
    fn elsewhere(&self) -> Option<String> {
        Some(match self {
            Fault::CutOneWay { from, to, ms } => {
                format!("nothing gets from n{from} to n{to} for {ms} ms")
            }
            Fault::Isolate { target, ms } => format!("{target} is cut off for {ms} ms"),
            Fault::BothSitesWrite => "the other site is promoted by a mistake".into(),
            Fault::RemoteDown { ms } => format!("the other site is away for {ms} ms"),
            Fault::RemoteReplaced { ms } => {
                format!("another cluster answers for the other site for {ms} ms")
            }
            Fault::SectionSlips { ms } => {
                format!("the section standby_cluster is taken out by a slip for {ms} ms")
            }
            Fault::SitesChange { ms } => {
                format!("the two sites change places, and back {ms} ms later")
            }
            _ => return None,
        })
    }
}

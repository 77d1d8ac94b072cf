//! Describes faults in plain English for failure reports.
use std::fmt;

use super::{Fault, Tag};

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(request) = self.request() {
            return write!(f, "the operator {request}");
        }
        if let Some((node, text)) = self.ending() {
            return write!(f, "on n{node}, {text}");
        }
        match self.of_process().or_else(|| self.of_host()).or_else(|| self.of_network_or_site()) {
            Some(text) => f.write_str(&text),
            None => write!(f, "{self:?}"),
        }
    }
}

impl Fault {
    /// Returns the node and the text of an event that ends a fault of one host.
    pub(crate) fn ending(&self) -> Option<(usize, &'static str)> {
        Some(match *self {
            Fault::Thaw { node } => (node, "the daemon is no longer frozen"),
            Fault::PowerBack { node } => (node, "the host has power again"),
            Fault::MendNode { node } => (node, "all links work again"),
            Fault::Unstick { node } => (node, "the disk works again"),
            Fault::Start { node } => (node, "the operator starts the daemon"),
            Fault::PutDataBack { node } => (node, "the data directory is moved back"),
            Fault::Wake { node } => (node, "the host resumes"),
            Fault::MemberMoved { node } => (node, "the operator announces the new address"),
            Fault::OrderRemoval { by, .. } => (by, "the operator removes the lost member"),
            _ => return None,
        })
    }

    /// Returns the text that follows "the operator", or `None` if this is not an operator action.
    fn request(&self) -> Option<String> {
        Some(match self {
            Fault::Switchover => "requests a switchover".into(),
            Fault::Order { target, failover, in_ms } => {
                let what = if *failover { "failover" } else { "switchover" };
                format!("requests a {what} to {target} in {in_ms} ms")
            }
            Fault::SwitchToSite { target } => {
                format!("requests a switchover to the site of {target}")
            }
            Fault::Patch(settings) => {
                format!("changes {}", serde_json::to_string(settings).unwrap_or_default())
            }
            Fault::Tag { target, tag: Tag::Nothing } => format!("removes the tags of {target}"),
            Fault::Tag { target, tag } => format!("tags {target} with {tag:?}"),
            Fault::Pause { ms } => format!("pauses the cluster and resumes it {ms} ms later"),
            Fault::Resume => "resumes".into(),
            Fault::PromoteCluster => "promotes the standby cluster".into(),
            Fault::PromoteByHand { target } => {
                format!("manually promotes {target}, or the next node if that is the leader")
            }
            Fault::StartByHand { target } => format!("manually starts PostgreSQL on {target}"),
            Fault::ReplaceLeader { target } => {
                format!("declares the leader down and requests a failover to {target}")
            }
            Fault::Stop { target, ms } => {
                format!("stops {target} and starts it again {ms} ms later")
            }
            Fault::Reinitialize { target } => format!("reinitializes {target}"),
            Fault::CancelBuild { target } => format!("cancels the replica build on {target}"),
            Fault::Restart { target } => format!("restarts PostgreSQL on {target}"),
            Fault::RollingRestart { .. } => "starts or continues a rolling restart".into(),
            Fault::UpgradeLibrary { target } => format!("upgrades the C library of {target}"),
            Fault::Reindex => "rebuilds the indexes and records the sort order".into(),
            Fault::CancelRollingRestart => "cancels the rolling restart".into(),
            Fault::RemoveAlive { target, .. } => format!("removes {target} while it is running"),
            Fault::MoveNode { target } => {
                format!("gives {target} a new address and informs the other members")
            }
            _ => return None,
        })
    }

    fn of_process(&self) -> Option<String> {
        Some(match self {
            Fault::KillDaemon { target, back_ms } => {
                format!("the daemon of {target} is killed and restarted {back_ms} ms later")
            }
            Fault::Freeze { target, ms } => format!("the daemon of {target} is frozen for {ms} ms"),
            Fault::KillPostgres { target } => format!("PostgreSQL on {target} is killed"),
            Fault::Journal { target, fate } => {
                format!("the next journal write on {target} has the fate {fate:?}")
            }
            Fault::TakePort { target, ms } => {
                format!("another process occupies PostgreSQL's port on {target} for {ms} ms")
            }
            Fault::DelayReplay { target, ms } => {
                format!("a standby that starts on {target} replays no WAL for {ms} ms")
            }
            Fault::HangRestoreCommand { target, ms } => {
                format!("on {target}, every restore_command in the next {ms} ms hangs")
            }
            Fault::HangRecoveryEndCommand { target, ms } => {
                format!("on {target}, every recovery_end_command in the next {ms} ms hangs")
            }
            Fault::ExceedLimits { target } => {
                format!("the primary's limits exceed those of the standby on {target}")
            }
            Fault::FailOperations { target, count } => {
                format!("on {target}, the next {count} operations fail")
            }
            Fault::HangOperations { target, count } => {
                format!("on {target}, the next {count} operations hang")
            }
            Fault::FailStep { target, step, .. } => format!("{} fails on {target}", step.0),
            Fault::HangStep { target, step, .. } => format!("{} hangs on {target}", step.0),
            Fault::RemoveData { target } => {
                format!("the data directory of {target} is removed while its server is running")
            }
            Fault::MoveData { target, ms } => {
                format!("the data directory of {target} is moved away for {ms} ms")
            }
            Fault::LoseData { target } => format!("the data directory of {target} is lost"),
            _ => return None,
        })
    }

    fn of_host(&self) -> Option<String> {
        Some(match self {
            Fault::PowerCut { target, ms } => format!("{target} has no power for {ms} ms"),
            Fault::LoseSite { target, ms } => {
                format!("the site of {target} has no power for {ms} ms")
            }
            Fault::StickDisk { target, ms } => format!("the disk of {target} is stuck for {ms} ms"),
            Fault::Sleep { target, ms } => format!("the host of {target} is suspended for {ms} ms"),
            Fault::WipeState { target, ms } => {
                format!("{target} loses its state directory, and its daemon restarts after {ms} ms")
            }
            Fault::Replace { target, ms } => {
                format!("{target} is replaced by a new host {ms} ms later")
            }
            Fault::RemoveMember { target, .. } => {
                format!("{target} is lost permanently and removed")
            }
            Fault::Stranger { target, runs: true } => {
                format!("a foreign cluster runs in the data directory of {target}")
            }
            Fault::Stranger { target, .. } => {
                format!("the data directory of {target} contains a foreign cluster")
            }
            Fault::ComesLate { node, ms } => {
                format!("n{node} is powered on {ms} ms after the other nodes")
            }
            _ => return None,
        })
    }

    /// Describes faults of the network and the other site.
    fn of_network_or_site(&self) -> Option<String> {
        Some(match self {
            Fault::CutOneWay { from, to, ms } => {
                format!("messages from n{from} to n{to} are dropped for {ms} ms")
            }
            Fault::Isolate { target, ms } => format!("{target} is isolated for {ms} ms"),
            Fault::BothSitesWrite => "the other site is promoted by mistake".into(),
            Fault::TakeoverWithoutLink { ms } => {
                format!("the other site takes over, and is unreachable for {ms} ms")
            }
            Fault::RemoteRehearsal { ms } => format!("the other site rehearses for {ms} ms"),
            Fault::RemoteDown { ms } => format!("the other site is unreachable for {ms} ms"),
            Fault::RemoteBack => "the other site responds again".into(),
            Fault::RemoteFailover { lost_records } => {
                format!("the other site fails over and loses {lost_records} WAL records")
            }
            Fault::SectionBack => "the standby_cluster section is restored".into(),
            Fault::StallStreams { ms } => format!("no standby receives WAL for {ms} ms"),
            Fault::RemoteReplaced { ms } => {
                format!("a different cluster responds at the other site's address for {ms} ms")
            }
            Fault::SectionSlips { ms } => {
                format!("the standby_cluster section is removed by mistake for {ms} ms")
            }
            Fault::SitesChange { ms } => {
                format!("the two sites swap roles and swap back {ms} ms later")
            }
            _ => return None,
        })
    }
}

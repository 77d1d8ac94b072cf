//! The rules that keep the reserve's data apart from the history that the cluster uses.
use super::Cutover;
use crate::cluster::state::ClusterState;

/// Appended to the reserve's postgresql.conf, for an operator who starts that server to read it. It
/// then accepts no TCP connection, follows no other server, and neither reads nor changes the
/// archive. Surus rewrites the file before it starts PostgreSQL again.
pub const SETTINGS: &str = "
# This member keeps the data from before a cutover.
listen_addresses = ''
default_transaction_read_only = on
archive_mode = off
primary_conninfo = ''
restore_command = ''
archive_cleanup_command = ''
recovery_end_command = ''
";

/// The data directory of a member whose data the cluster does not use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unused {
    /// The directory contains no cluster, or an unaccepted restore that is already isolated.
    Harmless,
    /// A cluster whose copy ID this node has recorded.
    Known,
    /// A cluster that Surus may not have put there.
    Unknown,
}

/// Returns true if the member `name` must keep its data a stopped standby. Data that Surus has not
/// put there is left unchanged, unless the cluster relies on it as the reserve.
pub fn is_parkable(cluster: &ClusterState, name: &str, data: Unused) -> bool {
    match data {
        Unused::Harmless => false,
        Unused::Known => true,
        Unused::Unknown => cluster.cutover().is_some_and(|it| it.is_reserve(name)),
    }
}

impl Cutover {
    /// Returns true if the history file of `timeline` must be removed from the reserve, whose data
    /// is on the timeline `own`. A standby fetches such a file from the archive until it stops.
    /// PostgreSQL would then follow the other history, or refuse to start.
    pub fn is_foreign_to_reserve(&self, own: u32, timeline: u32) -> bool {
        let is_later = self.origin.as_ref().is_some_and(|origin| timeline >= origin.timeline);
        timeline > own && (is_later || timeline == self.timeline)
    }

    /// Returns true if the reserve must drop its logical slot `name` before an undo. A consumer
    /// that has read the abandoned history asks for a position beyond the reserve's WAL, and would
    /// silently skip the commits up to it. `in_use` has the leader's logical slots, if known.
    pub fn invalidates_slot(
        &self,
        cluster: &ClusterState,
        in_use: Option<&[String]>,
        name: &str,
    ) -> bool {
        self.is_undoing()
            && cluster.has_promoted_since_switch()
            && in_use.is_none_or(|names| names.iter().any(|it| it == name))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::cutover::tests::{restore_steps, take, three};

    #[test]
    fn unknown_data_is_parked_only_on_reserve() {
        let mut cluster = three(json!({}));
        take(&mut cluster, restore_steps());
        let all = [Unused::Harmless, Unused::Known, Unused::Unknown];
        assert_eq!(all.map(|it| is_parkable(&cluster, "n1", it)), [false, true, true]);
        assert_eq!(all.map(|it| is_parkable(&cluster, "n3", it)), [false, true, false]);
    }
}

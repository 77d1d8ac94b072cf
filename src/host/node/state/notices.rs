//! Notices that a node publishes next to its state in the member list: a scheduled action that it
//! dropped, an upstream that it cannot follow until the pause ends, a full disk, a slot that it
//! dropped to free disk space, and planned work that did not go as planned.
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::stop::describe_unclean;
use surus_pure::postgres::wal::archiving::progress::Progress;

/// How long a past event is reported, in ms.
const DROPPED_NOTICE_MS: Millis = 3_600_000;

/// Notices about this node. Only `unclean_stop` affects a decision: it halts a rolling restart.
#[derive(Clone, Debug, Default)]
pub struct Notices {
    /// The last dropped scheduled action, if any, and its time (CLOCK_BOOTTIME, ms).
    dropped: Option<(String, Millis)>,
    /// The last slot that was dropped to free disk space, and the time (CLOCK_BOOTTIME, ms).
    pub(crate) dropped_slot: Option<(String, Millis)>,
    /// Why the last planned stop was not clean, and its time (CLOCK_BOOTTIME, ms).
    pub(crate) unclean_stop: Option<(String, Millis)>,
    /// Why the last switchover was abandoned, and its time (CLOCK_BOOTTIME, ms).
    pub(crate) abandoned_switchover: Option<(String, Millis)>,
    /// The upstream that this standby can follow only after a rewind, and why; `None` otherwise.
    upstream: Option<String>,
    /// The reason why the current switchover is waiting for its candidate.
    pub(crate) switchover_obstacle: String,
    /// The clients or the process that the running shutdown waits for.
    pub(crate) shutdown_waits_for: Option<String>,
    /// The notice about this node's full disks, if there are any.
    pub(crate) full_disk: Option<String>,
    /// The notice about a backup that the operator restored here, until the cluster has a leader.
    pub(crate) restored_backup: Option<String>,
    /// The value of [`Facts::unarchived_wal`].
    pub(super) unarchived_wal: Option<(String, usize)>,
    /// The value of [`Facts::archived_histories`].
    pub(crate) archived_histories: Option<u32>,
    /// The value of [`Facts::archive_progress`].
    pub(crate) archive_progress: Progress,
}

impl Notices {
    /// Records that a `restart` or `switchover` scheduled for `at` was dropped, and `why`.
    pub fn record_dropped(&mut self, action: &str, at: &str, why: &str, now: Millis) {
        let text = format!("the {action} that was scheduled for {at} {why}, and was dropped");
        self.dropped = Some((text, now));
    }

    /// Records that, during a pause, this standby is ahead of the named upstream, with the reason.
    /// `None` clears the notice.
    pub fn set_blocked_upstream(&mut self, upstream: Option<(&str, &str)>) {
        self.upstream = upstream.map(|(name, because)| {
            format!("cannot follow {name} until the cluster is resumed: {because}")
        });
    }

    /// Returns the current notices. The upstream notice ends with the pause, because the upstream
    /// may not respond at first and then no comparison would clear it.
    pub fn current(&self, now: Millis, is_paused: bool) -> Vec<String> {
        let abandoned = |reason: &str| format!("the last switchover was abandoned: {reason}");
        let events = [
            recent(&self.dropped, now).map(String::from),
            recent(&self.dropped_slot, now).map(String::from),
            recent(&self.unclean_stop, now).map(describe_unclean),
            recent(&self.abandoned_switchover, now).map(abandoned),
        ];
        let upstream = self.upstream.clone().filter(|_| is_paused);
        let conditions = [upstream, self.full_disk.clone(), self.restored_backup.clone()];
        events.into_iter().chain(conditions).flatten().collect()
    }

    /// Adds the events that other members act on to a report.
    pub(crate) fn add_events(&self, facts: &mut Facts, now: Millis) {
        facts.unarchived_wal.clone_from(&self.unarchived_wal);
        facts.archived_histories = self.archived_histories;
        facts.archive_progress = self.archive_progress.published();
        if let Some(whom) = &self.shutdown_waits_for {
            facts.shutdown_waits_for = Some(whom.clone());
        }
        facts.unclean_stop = recent(&self.unclean_stop, now).map(String::from);
        facts.abandoned_switchover = recent(&self.abandoned_switchover, now).map(String::from);
    }
}

fn recent(event: &Option<(String, Millis)>, now: Millis) -> Option<&str> {
    event.as_ref().filter(|(_, at)| now < at + DROPPED_NOTICE_MS).map(|(text, _)| text.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An operator checks in the morning on an action that was scheduled for the night.
    /// Spec: SD-10.
    #[test]
    fn dropped_schedule_is_reported_for_one_hour() {
        let mut notices = Notices::default();
        assert!(notices.current(1_000, false).is_empty());
        notices.record_dropped("restart", "23:30", "is long overdue", 1_000);
        let text = "the restart that was scheduled for 23:30 is long overdue, and was dropped";
        assert_eq!(notices.current(3_600_999, false), [text]);
        assert!(notices.current(3_601_000, false).is_empty());
    }

    /// Otherwise the notice would remain until the new leader responds.
    #[test]
    fn upstream_notice_ends_with_pause() {
        let mut notices = Notices::default();
        notices.set_blocked_upstream(Some(("n2", "we have more")));
        assert_eq!([true, false].map(|is_paused| notices.current(0, is_paused).len()), [1, 0]);
    }
}

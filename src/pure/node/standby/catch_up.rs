//! Decides when a new replica is built, and when a standby can never catch up with its upstream.
//!
//! A copy may have taken hours, so a lack of progress alone never discards it. The upstream must
//! also confirm that it has removed the next WAL segment, or that the copy has diverged from it.
use crate::cluster::Millis;
use crate::cluster::facts::sql::SqlFacts;
use crate::postgres::wal::file_name;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::{LastRun, Lineage, Switch, divergence};

/// Time for which a standby that has received nothing must show `streaming` without interruption.
/// PostgreSQL also shows this state briefly during each attempt that the upstream rejects.
const IDLE_STREAM_MS: Millis = 2_000;
/// Number of unsuccessful waits or runs of restore_command after which replay counts as stalled.
/// PostgreSQL may request one segment under the names of several timelines.
const MISSES_MIN: u32 = 5;
/// Bounds of the time for which a new replica waits for a segment that the upstream has removed.
const PATIENCE_MS_MIN: Millis = 30_000;
const PATIENCE_MS_MAX: Millis = 600_000;

/// Returns how long replay may stall before a copy that took `build_ms` is discarded. The archive
/// may be only temporarily unavailable, so an expensive copy is given more time.
pub fn patience_ms(build_ms: Millis) -> Millis {
    (build_ms / 4).clamp(PATIENCE_MS_MIN, PATIENCE_MS_MAX)
}

/// The way in which a new replica is meant to receive WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supply {
    /// It has an upstream.
    Stream,
    /// It has no upstream, because its standby cluster follows an archive or no member leads.
    Archive,
    /// It has the `nostream` tag.
    NoStream,
}

/// Determines from consecutive polls whether a new replica is built.
#[derive(Debug, Default)]
pub struct Completion {
    streaming_since: Option<Millis>,
}

impl Completion {
    /// Records a poll, and returns true if the replica is built. `upstream_end` is the last known
    /// end of the upstream's WAL.
    ///
    /// A replica whose replay is delayed or paused does not connect to its upstream while it has
    /// WAL left, so it is built without streaming.
    pub fn observe(
        &mut self,
        now: Millis,
        sql: &SqlFacts,
        supply: Supply,
        upstream_end: Option<Lsn>,
    ) -> bool {
        let streams = sql.streams_on(sql.timeline);
        self.streaming_since = streams.then(|| self.streaming_since.unwrap_or(now));
        let is_accepted = sql.latest_end_lsn > Lsn(0)
            || upstream_end.is_some_and(|end| sql.position() >= end)
            || self.streaming_since.is_some_and(|since| now >= since + IDLE_STREAM_MS);
        let is_held_back = sql.apply_delay_ms > 0 || sql.replay_paused;
        match supply {
            _ if !sql.in_recovery => true,
            Supply::NoStream => true,
            Supply::Archive => sql.replication_state.is_some(),
            Supply::Stream => streams && is_accepted || is_held_back,
        }
    }
}

/// Detects a replay that rejects WAL which the standby has received.
#[derive(Debug, Default)]
pub struct Rejections {
    position: Option<Lsn>,
    first_at: Option<Millis>,
}

impl Rejections {
    /// This covers one retry at the default `wal_retrieve_retry_interval`, which repairs a record
    /// that was damaged only locally.
    const CONFIRMATION_MS: Millis = 5_500;

    /// Records a poll. Returns true if replay stands before received WAL without being held back.
    pub fn is_suspect(&mut self, sql: &SqlFacts) -> bool {
        let is_held_back = sql.replay_paused || sql.replay_conflict || sql.apply_delay_ms > 0;
        let position = Some(sql.replay_lsn).filter(|at| sql.position() > *at && !is_held_back);
        let stands = std::mem::replace(&mut self.position, position) == position;
        self.first_at.take_if(|_| !stands);
        stands && position.is_some()
    }

    /// Records that recovery has found no valid record. Returns true once that is confirmed.
    pub fn confirm(&mut self, now: Millis) -> bool {
        now >= *self.first_at.get_or_insert(now) + Self::CONFIRMATION_MS
    }
}

/// What the startup process is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// It waits for the WAL receiver, or for its next attempt to obtain WAL.
    Waiting,
    /// It waits for the run of restore_command that has this process ID.
    Fetching(i32),
    /// It replays WAL or waits for something else, or its activity is unknown.
    Other,
}

/// Tracks how long recovery has failed to obtain more WAL.
#[derive(Clone, Debug, Default)]
pub struct Stall {
    /// The replay position, and the time at which it was first observed.
    position: Option<(Lsn, Millis)>,
    misses: u32,
    last_fetch: Option<i32>,
    duration_ms: Millis,
}

impl Stall {
    /// Records an observation, and returns the time from the last progress to the last failed
    /// attempt. It is 0 unless replay is stalled, and does not grow during one long run of
    /// restore_command, which may be fetching the segment from a slow archive.
    pub fn observe(&mut self, now: Millis, position: Lsn, activity: Activity) -> Millis {
        let Some((_, since)) = self.position.filter(|(known, _)| *known == position) else {
            *self = Stall { position: Some((position, now)), ..Stall::default() };
            return 0;
        };
        let is_miss = match activity {
            Activity::Waiting => true,
            Activity::Fetching(pid) => self.last_fetch.replace(pid).is_some_and(|last| last != pid),
            Activity::Other => false,
        };
        self.misses = self.misses.saturating_add(u32::from(is_miss));
        if is_miss && self.misses >= MISSES_MIN {
            self.duration_ms = now.saturating_sub(since);
        }
        self.duration_ms
    }
}

/// Returns the reason why the standby in `sql`, whose timeline has the history `ours`, can never
/// follow `upstream`. An upstream that is itself a standby may still receive a newer timeline.
pub fn divergence_from(
    (upstream, accepts_writes): (&Lineage, bool),
    sql: &SqlFacts,
    ours: Option<&[Switch]>,
) -> Option<String> {
    let found = divergence(sql.timeline, ours, LastRun::Standby { end: sql.replay_lsn }, upstream);
    let is_final = accepts_writes || sql.timeline < upstream.timeline;
    (found.yes && is_final).then_some(found.because)
}

/// Returns the timeline to which `position` belongs in the history of `upstream`.
pub fn timeline_at(upstream: &Lineage, position: Lsn) -> u32 {
    let ends_later = upstream.history.iter().find(|switch| switch.at > position);
    ends_later.map_or(upstream.timeline, |switch| switch.timeline)
}

/// Returns the name of the first WAL file that a server needs from `upstream` after a rewind to
/// `fork`. The file belongs to the last timeline that begins in that segment. Without it, the
/// server replays its own diverged copy of the segment and never becomes consistent.
pub fn fork_segment(upstream: &Lineage, fork: Lsn, segment_bytes: u64) -> String {
    let start = Lsn(fork.0 - fork.0 % segment_bytes);
    let last_byte = Lsn(start.0.saturating_add(segment_bytes - 1));
    file_name(timeline_at(upstream, last_byte), start, segment_bytes)
}

/// Returns the start of the segment that a title of the startup process names, such as `waiting for
/// 000000010000000000000003`.
pub fn segment_in(title: &str, segment_bytes: u64) -> Option<Lsn> {
    let name = title.rsplit(' ').next().filter(|name| name.len() == 24)?;
    let number = |digits: Option<&str>| u64::from_str_radix(digits?, 16).ok();
    let (high, low) = (number(name.get(8..16))?, number(name.get(16..))?);
    Some(Lsn((high << 32).checked_add(low.checked_mul(segment_bytes)?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn standby(state: &str) -> SqlFacts {
        let replication_state = Some(state.to_owned());
        let (timeline, replay_lsn) = (1, Lsn(100));
        SqlFacts {
            in_recovery: true,
            timeline,
            replay_lsn,
            replication_state,
            ..Default::default()
        }
    }

    #[test]
    fn replica_is_built_when_it_streams_or_is_not_meant_to() {
        let is_built =
            |sql: SqlFacts, supply| Completion::default().observe(0, &sql, supply, Some(Lsn(900)));
        let (restoring, streaming) = (|| standby("in archive recovery"), || standby("streaming"));
        assert!(!is_built(restoring(), Supply::Stream));
        assert!(!is_built(streaming(), Supply::Stream), "the upstream may reject the request");
        assert!(is_built(SqlFacts { latest_end_lsn: Lsn(900), ..streaming() }, Supply::Stream));
        assert!(is_built(SqlFacts { replay_lsn: Lsn(900), ..streaming() }, Supply::Stream));
        assert!(is_built(SqlFacts { apply_delay_ms: 1, ..restoring() }, Supply::Stream));
        assert!(is_built(restoring(), Supply::Archive) && is_built(restoring(), Supply::NoStream));
    }

    #[test]
    fn idle_stream_counts_only_without_interruption() {
        let mut completion = Completion::default();
        let polls = [(0, "streaming"), (1_000, ""), (2_000, "streaming"), (4_000, "streaming")];
        let built = polls
            .map(|(now, state)| completion.observe(now, &standby(state), Supply::Stream, None));
        assert_eq!(built, [false, false, false, true]);
    }

    #[test]
    fn only_repeated_failures_at_one_position_are_a_stall() {
        let after_a_minute = |poll: fn(u64) -> (u64, Activity)| {
            let mut stall = Stall::default();
            (0..=60).map(|s| stall.observe(s * 1_000, Lsn(poll(s).0), poll(s).1)).last()
        };
        assert_eq!(after_a_minute(|_| (1, Activity::Waiting)), Some(60_000));
        assert_eq!(after_a_minute(|s| (1, Activity::Fetching(s as i32))), Some(60_000));
        assert_eq!(after_a_minute(|s| (s / 20, Activity::Waiting)), Some(0), "replay advances");
        assert_eq!(after_a_minute(|_| (1, Activity::Fetching(7))), Some(0), "the archive is slow");
        assert_eq!(after_a_minute(|_| (1, Activity::Other)), Some(0), "replay is slow or delayed");
    }

    #[test]
    fn standby_ahead_of_cascading_upstream_has_not_diverged() {
        let history = vec![Switch { timeline: 1, at: Lsn(50) }];
        let upstream = Lineage { timeline: 2, history, ..Lineage::default() };
        let diverges = |timeline, writes| {
            let sql = SqlFacts { timeline, ..standby("") };
            divergence_from((&upstream, writes), &sql, None).is_some()
        };
        assert!(diverges(1, false) && diverges(3, true));
        assert!(!diverges(2, true) && !diverges(3, false));
        assert_eq!([49, 50].map(|at| timeline_at(&upstream, Lsn(at))), [1, 2]);
    }

    #[test]
    fn rewind_needs_fork_segment_of_last_timeline_in_it() {
        let switch = |timeline, at| Switch { timeline, at: Lsn(at) };
        let history = vec![switch(1, 0x300_0100), switch(2, 0x300_0200), switch(3, 0x400_0000)];
        let upstream = Lineage { timeline: 4, history, ..Lineage::default() };
        let needed = |fork| fork_segment(&upstream, Lsn(fork), 16 << 20);
        assert_eq!(needed(0x2FF_FFF8), "000000010000000000000002");
        assert_eq!(needed(0x300_0100), "000000030000000000000003");
        assert_eq!(needed(0x400_0000), "000000040000000000000004");
    }

    #[test]
    fn segment_is_parsed_from_process_title() {
        let title = "waiting for 0000000200000001000000A3";
        assert_eq!(segment_in(title, 16 << 20), Some(Lsn(0x1_A300_0000)));
        assert_eq!(segment_in("waiting", 16 << 20), None);
    }

    #[test]
    fn patience_grows_with_cost_of_copy() {
        assert_eq!([0, 400_000, 36_000_000].map(patience_ms), [30_000, 100_000, 600_000]);
    }
}

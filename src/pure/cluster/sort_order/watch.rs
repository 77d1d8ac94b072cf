//! Schedules the queries with which a member finds the collations in use and measures their order.
//!
//! Only the leader searches the databases. The other members measure the recorded collations, so a
//! server that has just started needs one login per collation, however many databases it has. Work
//! that is repeated has a fixed maximum rate.
use std::collections::{BTreeMap, BTreeSet};

use super::{Order, OrderReport, Orders};
use crate::cluster::Millis;

/// The interval at which the leader lists the databases, and searches those that have changed.
const SEARCH_MS: Millis = 5000;
/// The interval between two measurements. A new session may load an updated library or locale.
const MEASURE_MS: Millis = 15_000;
/// The interval between two measurements on the other site.
const SOURCE_MS: Millis = 60_000;
/// The minimum time between two repeated queries of one kind.
const SPACING_MS: Millis = 2000;
/// The first and the longest delay after a failure (P12).
const RETRY_MS: (Millis, Millis) = (1000, 300_000);
/// The number of consecutive failures that make a report incomplete. They take about a minute.
const LASTING_FAILURES: u32 = 7;
/// The longest time for which a new server's first facts wait for its order.
const FIRST_WAIT_MS: Millis = 3000;
/// The maximum number of collations, which limits the size of a report and of the record.
const COLLATIONS_MAX: usize = 200;

/// One query, with its login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// Lists the databases, the preferred ones first.
    List,
    /// Finds the collations that this database uses.
    Search(String),
    /// Measures a collation on the local server, or on the other site's primary.
    Measure { collation: String, database: String, on_source: bool },
}

/// The result of a [`Work`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The name of each database, and a text that changes when the database is written to.
    Databases(Vec<(String, String)>),
    Collations(BTreeSet<String>),
    Hash(String),
}

/// The member's part in the cluster.
#[derive(Clone, Copy)]
pub struct Duties<'a> {
    pub recorded: &'a Orders,
    pub leads: bool,
    /// Whether the member is a standby leader that has found the other site's primary.
    pub has_source: bool,
}

/// A query that is repeated.
#[derive(Clone, Copy, Debug, Default)]
struct Attempts {
    last_at: Option<Millis>,
    failures: u32,
}

impl Attempts {
    /// Returns the time of the next attempt, which is 0 for the first one.
    fn due_at(self, interval_ms: Millis) -> Millis {
        let delay_ms = match self.failures {
            0 => interval_ms,
            failures => (RETRY_MS.0 << (failures - 1).min(20)).min(RETRY_MS.1),
        };
        self.last_at.map_or(0, |at| at + delay_ms)
    }

    fn record(&mut self, now: Millis, has_succeeded: bool) {
        let failures = if has_succeeded { 0 } else { self.failures.saturating_add(1) };
        *self = Attempts { last_at: Some(now), failures };
    }
}

#[derive(Debug, Default)]
struct Database {
    name: String,
    writes: String,
    has_changed: bool,
    /// The result of the last successful search.
    collations: Option<BTreeSet<String>>,
    attempts: Attempts,
}

#[derive(Debug, Default)]
struct Measurement {
    database: String,
    /// The last successful result. A failure does not erase a known difference.
    hash: Option<String>,
    attempts: Attempts,
}

/// What a member knows about one run of its server.
#[derive(Debug, Default)]
pub struct Watch {
    started_at: Millis,
    listing: Attempts,
    /// The databases, while this member leads and has listed them.
    databases: Option<Vec<Database>>,
    own: BTreeMap<String, Measurement>,
    source: BTreeMap<String, Measurement>,
    unused: BTreeSet<String>,
    has_too_many: bool,
    /// The times from which a search, a measurement and one on the source may be repeated.
    repeats_from: [Millis; 3],
    leads: bool,
}

impl Watch {
    /// Creates the watch of a server that has first responded at `now`.
    pub fn new(now: Millis) -> Watch {
        Watch { started_at: now, ..Watch::default() }
    }

    /// Determines the collations to measure, and forgets the results for all others.
    pub fn update(&mut self, duties: Duties) {
        self.leads = duties.leads;
        if !duties.leads {
            (self.databases, self.listing) = (None, Attempts::default());
        }
        let located = duties.recorded.iter().map(|(name, it)| (name, self.locate(name, it)));
        let mut wanted: BTreeMap<String, String> =
            located.filter_map(|(name, at)| Some((name.clone(), at?.to_owned()))).collect();
        self.unused =
            duties.recorded.keys().filter(|name| !wanted.contains_key(*name)).cloned().collect();
        self.has_too_many = false;
        for database in self.databases.iter().flatten() {
            for name in database.collations.iter().flatten() {
                if wanted.len() < COLLATIONS_MAX && !wanted.contains_key(name) {
                    wanted.insert(name.clone(), database.name.clone());
                }
                self.has_too_many |= !wanted.contains_key(name);
            }
        }
        follow(&mut self.own, &wanted);
        wanted.retain(|_, _| duties.has_source);
        follow(&mut self.source, &wanted);
    }

    /// Returns the database in which to measure a recorded collation, or `None` if it is unused.
    fn locate<'a>(&'a self, name: &str, recorded: &'a Order) -> Option<&'a str> {
        let Some(databases) = &self.databases else { return Some(&recorded.database) };
        let uses = |it: &Database| it.collations.as_ref().map(|found| found.contains(name));
        let stays = |it: &&Database| it.name == recorded.database && uses(it) != Some(false);
        let other = || databases.iter().find(|it| uses(it) == Some(true));
        let found = databases.iter().find(stays).or_else(other).map(|it| it.name.as_str());
        let may_be_found = databases.iter().any(|it| it.attempts.last_at.is_none());
        found.or(may_be_found.then_some(recorded.database.as_str()))
    }

    /// Returns true while the facts of a standby must wait for its order. The standby could
    /// otherwise be elected or get clients before its order is known.
    pub fn is_awaited(&self, now: Millis) -> bool {
        let is_pending = self.own.values().any(|it| it.attempts.last_at.is_none());
        is_pending && now < self.started_at + FIRST_WAIT_MS
    }

    /// Returns the most urgent query that is due.
    pub fn next(&self, now: Millis) -> Option<Work> {
        let measures = |on_source: bool| {
            let (all, interval_ms, from) = match on_source {
                false => (&self.own, MEASURE_MS, self.repeats_from[1]),
                true => (&self.source, SOURCE_MS, self.repeats_from[2]),
            };
            let times = all.iter().map(|(name, it)| (it.attempts.due_at(interval_ms), (name, it)));
            let (name, it) = most_overdue(times, from, now)?;
            let (collation, database) = (name.clone(), it.database.clone());
            Some(Work::Measure { collation, database, on_source })
        };
        let lists = self.leads && self.listing.due_at(SEARCH_MS) <= now;
        let searches = || {
            let changed = self.databases.iter().flatten().filter(|it| it.has_changed);
            let times = changed.map(|it| (it.attempts.due_at(SEARCH_MS), it));
            most_overdue(times, self.repeats_from[0], now).map(|it| Work::Search(it.name.clone()))
        };
        measures(false).or_else(|| measures(true)).or(lists.then_some(Work::List)).or_else(searches)
    }

    /// Records the result of a query, which is `None` if it has failed. Returns true if this
    /// failure is the one that makes the failures of the query lasting.
    pub fn finish(&mut self, now: Millis, work: &Work, found: Option<Found>) -> bool {
        let has_succeeded = found.is_some();
        let (attempts, kind) = match work {
            Work::List => {
                if let Some(Found::Databases(listed)) = found {
                    self.list(listed);
                }
                (&mut self.listing, None)
            }
            Work::Search(name) => {
                let mut databases = self.databases.iter_mut().flatten();
                let Some(database) = databases.find(|it| it.name == *name) else { return false };
                if let Some(Found::Collations(collations)) = found {
                    (database.collations, database.has_changed) = (Some(collations), false);
                }
                (&mut database.attempts, Some(0))
            }
            Work::Measure { collation, on_source, .. } => {
                let all = if *on_source { &mut self.source } else { &mut self.own };
                let Some(measurement) = all.get_mut(collation) else { return false };
                if let Some(Found::Hash(hash)) = found {
                    measurement.hash = Some(hash);
                }
                (&mut measurement.attempts, Some(1 + usize::from(*on_source)))
            }
        };
        if let Some(kind) = kind.filter(|_| attempts.last_at.is_some()) {
            self.repeats_from[kind] = now + SPACING_MS;
        }
        attempts.record(now, has_succeeded);
        attempts.failures == LASTING_FAILURES
    }

    fn list(&mut self, listed: Vec<(String, String)>) {
        let known = self.databases.take().into_iter().flatten();
        let mut known: BTreeMap<_, _> = known.map(|it| (it.name.clone(), it)).collect();
        let updated = |(name, writes): (String, String)| match known.remove(&name) {
            Some(it) => {
                Database { has_changed: it.has_changed || it.writes != writes, writes, ..it }
            }
            None => Database { name, writes, has_changed: true, ..Database::default() },
        };
        self.databases = Some(listed.into_iter().map(updated).collect());
    }

    /// Returns the member's report, or `None` if it would be empty.
    pub fn report(&self) -> Option<OrderReport> {
        let order = |(name, it): (&String, &Measurement)| {
            Some((name.clone(), Order { database: it.database.clone(), hash: it.hash.clone()? }))
        };
        let searches = self.databases.iter().flatten().map(|it| it.attempts);
        let mut all = self.own.values().map(|it| it.attempts).chain(searches).chain([self.listing]);
        let report = OrderReport {
            own: self.own.iter().filter_map(order).collect(),
            source: self
                .source
                .iter()
                .filter_map(order)
                .map(|(name, it)| (name, it.hash))
                .collect(),
            unused: self.unused.clone(),
            is_incomplete: self.has_too_many || all.any(|it| it.failures >= LASTING_FAILURES),
        };
        (report != OrderReport::default()).then_some(report)
    }
}

/// Makes `all` the measurements of the `wanted` collations, which are given with their databases.
fn follow(all: &mut BTreeMap<String, Measurement>, wanted: &BTreeMap<String, String>) {
    all.retain(|name, _| wanted.contains_key(name));
    for (name, database) in wanted {
        let measurement = all.entry(name.clone()).or_default();
        if measurement.database != *database {
            (measurement.database, measurement.attempts) = (database.clone(), Attempts::default());
        }
    }
}

/// Returns the item that has been due for the longest. A repetition also waits for `repeats_from`.
fn most_overdue<T>(
    times: impl Iterator<Item = (Millis, T)>,
    repeats_from: Millis,
    now: Millis,
) -> Option<T> {
    let (due_at, item) = times.min_by_key(|(due_at, _)| *due_at)?;
    (due_at == 0 || due_at.max(repeats_from) <= now).then_some(item)
}

#[cfg(test)]
mod tests;

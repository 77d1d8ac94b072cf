//! Searches this member's WAL and the archive for commits that dropped or truncated tables.
//!
//! pg_waldump reads one segment per run, while the next segment is fetched. A run begins at the last
//! record of the previous run, so that it includes a record that spans both segments.
mod segments;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::postgres::Server;
use crate::postgres::client::relations;
use crate::postgres::client::session::Session;
use crate::postgres::process::command::{Program, Stream};
use crate::progress::RunningStep;
use segments::Segments;
use surus_pure::api::admin::cutover::drops::{Found, Search, Sources};
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::postgres::drops::classify::classify;
use surus_pure::postgres::drops::first_segment::{FirstSegment, Probe};
use surus_pure::postgres::drops::records::{FILTER, Removal, Scanner, commit_time};
use surus_pure::postgres::drops::time_text;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt, problem};

/// How long before the period the search begins. PostgreSQL repeats all exclusive locks in the WAL
/// every 15 to 25 s, so a transaction that began even earlier is noticed.
const MARGIN: SignedDuration = SignedDuration::from_secs(30);
/// The factor by which the margin grows for such a transaction.
const MARGIN_GROWTH: i32 = 16;
/// The most commits that a search keeps in memory.
const REMOVALS_MAX: usize = 10_000;
/// How long a replica may take to replay what the leader had written at the time of the request.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time limit for one run of pg_waldump.
const DUMP_TIMEOUT: Duration = Duration::from_secs(600);
const POSITION: &str = "SELECT CASE WHEN pg_catalog.pg_is_in_recovery() \
    THEN pg_catalog.pg_last_wal_replay_lsn() ELSE pg_catalog.pg_current_wal_flush_lsn() END";

/// One search.
struct Run<'a> {
    server: &'a Server,
    search: &'a Search,
    segments: Segments,
    /// The end of the WAL. The catalog is read later, so it is not older than any searched commit.
    end: Lsn,
    /// The OID of the only database whose commits are wanted.
    database: Option<u32>,
    step: RunningStep,
}

impl Server {
    /// Returns the commits of a period that may have dropped or truncated tables.
    ///
    /// # Errors
    /// Returns an error if the server is not running, or if any WAL of the period cannot be read.
    pub(crate) async fn find_drops(
        &self,
        search: &Search,
        from: Sources,
    ) -> Result<Found, Problem> {
        let session = relations::session(self, &self.connection.database).await?;
        let databases = relations::databases(&session).await?;
        let oid_of = |name: &String| {
            let known = databases.iter().find(|(_, known)| *known == name).map(|(oid, _)| *oid);
            known.ok_or_else(|| problem!("there is no database named {name:?}"))
        };
        let database = search.database.as_ref().map(oid_of).transpose()?;
        let end = position(&session, from.leader_position).await?;
        drop(session);
        let segments = Segments::of(self, from.restore_command).await?;
        let step = RunningStep::begin_in_background(Step::WalSearch);
        let run = Run { server: self, search, segments, end, database, step };
        let (removals, shortened) = run.removals().await?;
        let mut locked = BTreeMap::<u32, BTreeSet<u32>>::new();
        for removal in &removals {
            locked.entry(removal.database).or_default().extend(removal.locked());
        }
        let mut catalogs = BTreeMap::new();
        for (database, oids) in locked {
            let Some(name) = databases.get(&database) else { continue };
            let reading =
                async { relations::read(&relations::session(self, name).await?, oids).await };
            let catalog =
                reading.await.context(format_args!("could not read the catalog of {name}"))?;
            catalogs.insert(database, catalog);
        }
        Ok(Found { commits: classify(&removals, &catalogs), databases, catalogs, shortened })
    }
}

/// Returns the end of this server's WAL, once that is at least `wanted`.
async fn position(session: &Session, wanted: Lsn) -> Result<Lsn, Problem> {
    let began = tokio::time::Instant::now();
    loop {
        let own: Lsn = session.value(POSITION).await?.unwrap_or_default().parse()?;
        if own >= wanted {
            return Ok(own);
        }
        if began.elapsed() >= REPLAY_TIMEOUT {
            return Err(problem!(
                "this member has replayed the WAL only up to {own}, and the leader is at {wanted}; \
                 send the request to the leader"
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Run<'_> {
    /// Returns the removals of the period, and where the WAL begins if that is within the period.
    async fn removals(&self) -> Result<(Vec<Removal>, Option<(Timestamp, String)>), Problem> {
        let (since, mut margin) = (self.search.period.since, MARGIN);
        loop {
            let (first, is_oldest, lack) =
                self.first_segment(since.checked_sub(margin).unwrap_or(Timestamp::MIN)).await?;
            let Some(scanner) = self.scan(first, is_oldest, lack.as_ref()).await? else {
                margin = margin.saturating_mul(MARGIN_GROWTH);
                continue;
            };
            let shortened = self.check_start(&scanner, lack.as_ref(), true)?;
            return Ok((scanner.removals, shortened));
        }
    }

    /// Returns the number of the last segment that begins before `time`, or else of the oldest one.
    /// Also returns whether it is the oldest, and why the previous one is missing.
    async fn first_segment(
        &self,
        time: Timestamp,
    ) -> Result<(u64, bool, Option<Problem>), Problem> {
        let (mut search, mut lack) = (FirstSegment::up_to(self.last_segment()), None);
        while let Some(number) = search.candidate() {
            self.step.observe(Measure::of_work(number));
            let probe = match self.segments.fetch(number).await? {
                Ok(()) if self.first_commit(number).await?.is_some_and(|first| first < time) => {
                    Probe::Earlier
                }
                Ok(()) => Probe::NotEarlier,
                Err(why) => {
                    lack = Some(why);
                    Probe::Missing
                }
            };
            self.segments.discard(number..number + 1).await?;
            search.record(number, probe);
        }
        let (first, is_oldest) = search.result();
        match lack.filter(|_| is_oldest) {
            Some(why) if first > self.last_segment() => Err(why),
            lack => Ok((first, is_oldest, lack)),
        }
    }

    /// Reads the WAL from the segment `first` on. Returns `None` if a transaction began earlier, and
    /// earlier WAL may exist.
    async fn scan(
        &self,
        first: u64,
        is_oldest: bool,
        lack: Option<&Problem>,
    ) -> Result<Option<Scanner>, Problem> {
        let (last, major) = (self.last_segment(), self.server.major().await?);
        let start = self.segments.begin(first);
        let mut scanner = Scanner::new(self.search.period, self.database, major, start);
        let (mut fetched, mut kept) = (self.segments.fetch(first).await, first);
        for number in first..=last {
            fetched?.map_err(|why| gap(&scanner, &why))?;
            let next = async {
                if number < last { self.segments.fetch(number + 1).await } else { Ok(Ok(())) }
            };
            let dumped;
            (dumped, fetched) = tokio::join!(self.dump(&mut scanner, number), next);
            dumped?;
            self.step.observe(Measure::of_share(number + 1 - first, last + 1 - first));
            self.check_start(&scanner, lack, false)?;
            if !is_oldest && scanner.removals.iter().any(Removal::is_partial) {
                self.segments.discard(kept..number + 2).await?;
                return Ok(None);
            }
            if scanner.removals.len() > REMOVALS_MAX {
                return Err(problem!(
                    "more than {REMOVALS_MAX} commits in the period removed files; shorten the \
                     period, or name a database"
                ));
            }
            if scanner.is_past_period() {
                break;
            }
            let needed = self.segments.number(scanner.position);
            self.segments.discard(std::mem::replace(&mut kept, needed)..needed).await?;
        }
        Ok(Some(scanner))
    }

    /// Checks that the WAL reaches back to the start of the period. `lack` is the reason why no
    /// earlier segment is read. Returns the start of the WAL if the period may begin there.
    fn check_start(
        &self,
        scanner: &Scanner,
        lack: Option<&Problem>,
        is_complete: bool,
    ) -> Result<Option<(Timestamp, String)>, Problem> {
        let first =
            scanner.times.map(|(first, _)| first).or_else(|| is_complete.then(Timestamp::now));
        let first = first.filter(|first| *first > self.search.period.since);
        let Some((first, why)) = first.zip(lack) else { return Ok(None) };
        match self.search.may_begin_later && self.search.period.contains(first) {
            true => Ok(Some((first, why.to_string()))),
            false => Err(problem!(
                "the WAL covers only the time since {}, because {why}",
                time_text(first)
            )),
        }
    }

    fn last_segment(&self) -> u64 {
        self.segments.number(Lsn(self.end.0.saturating_sub(1)))
    }

    fn end_of(&self, number: u64) -> Lsn {
        self.segments.begin(number + 1).min(self.end)
    }

    /// Adds the arguments with which pg_waldump reads from `start` to the end of a segment.
    fn reading(&self, program: Program, start: Lsn, number: u64) -> Program {
        let range = [format!("--start={start}"), format!("--end={}", self.end_of(number))];
        let program = program.args(self.segments.arguments()).args(range);
        program.env("TZ", "UTC0").env("LC_ALL", "C").timeout(DUMP_TIMEOUT)
    }

    /// A segment that pg_waldump cannot read shows no commit. The search itself reports the error.
    async fn first_commit(&self, number: u64) -> Result<Option<Timestamp>, Problem> {
        let program = self.server.tool("pg_waldump").args(["--rmgr=Transaction", "--limit=50"]);
        let program = self.reading(program, self.segments.begin(number), number);
        Ok(program.run_any(&mut |_, _| false).await?.stdout.lines().find_map(commit_time))
    }

    async fn dump(&self, scanner: &mut Scanner, number: u64) -> Result<(), Problem> {
        let Server { state_dir, run_as, .. } = self.server;
        let shell = Program::new("/bin/sh", state_dir, run_as.as_ref())
            .args(["-c", r#"{ "$@" || echo failed; } | awk "$0""#, FILTER])
            .arg(self.server.program("pg_waldump"));
        let (program, end) = (self.reading(shell, scanner.position, number), self.end_of(number));
        let mut on_line = |stream, line: &str| {
            if stream == Stream::Stdout {
                scanner.read(line, end);
            }
            stream == Stream::Stderr
        };
        let read = program.run_any(&mut on_line).await?.successful("pg_waldump");
        read.map(drop).context(format_args!("could not read {}", self.segments.name(number)))
    }
}

fn gap(scanner: &Scanner, why: &Problem) -> Problem {
    let after = scanner.times.map(|(_, last)| format!(" after {}", time_text(last)));
    problem!("the WAL has a gap{}, because {why}", after.unwrap_or_default())
}

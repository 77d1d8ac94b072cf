//! The copier of the `delta` replica method: a child process that makes a data directory a base
//! backup of a source server, and fetches only the pages that differ.
//!
//! The copier reads the source's files through SQL inside a low-level backup. It keeps no record of
//! finished work: an interrupted copy is resumed by a new backup over the same directory. The
//! directory has no `pg_control` from the first write until the copy is complete and durable, so
//! PostgreSQL cannot start on a partial copy.
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use surus_pure::postgres::delta::files::File;
use surus_pure::postgres::delta::page::PageRules;
use surus_pure::postgres::delta::protocol::{COMMAND, JOBS_DEFAULT, JOBS_MAX, Phase, Request};
use surus_pure::postgres::delta::wal_range::{self, WalRange};
use surus_pure::postgres::format::backup_label;
use surus_pure::problem::{Problem, ResultExt, problem};

mod backup;
mod jobs;
mod links;
mod listing;
mod local;
mod meter;
mod source;
mod survey;
mod target;
mod transfer;
mod work;

use backup::Backup;
use listing::Listing;
use meter::Meter;
use source::Source;
use survey::Survey;
use target::Target;
use work::Work;

/// The number of backups after which the copier gives up if the tablespaces change during each one.
const ATTEMPTS_MAX: u32 = 3;

/// Entry point of `surus delta-copy --request=FILE`.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ! {
    let copied = read_request(arguments).and_then(|request| {
        let meter = Meter::start(request.max_rate)?;
        jobs::runtime()?.block_on(Copier { request, meter }.run())
    });
    if let Err(problem) = &copied {
        eprintln!("{problem}");
    }
    // This also ends the remaining jobs after a failure.
    std::process::exit(i32::from(copied.is_err()))
}

fn read_request(mut arguments: impl Iterator<Item = OsString>) -> Result<Request, Problem> {
    let argument = arguments.next().unwrap_or_default();
    let path = argument.as_bytes().strip_prefix(b"--request=").ok_or_else(|| {
        problem!("surus {COMMAND} is started by the daemon; use `surus ctl reinit --keep-data`")
    })?;
    let path = Path::new(std::ffi::OsStr::from_bytes(path));
    let text = std::fs::read(path).context(format_args!("could not read {}", path.display()))?;
    // The parser's message could quote the password.
    let request: Request = serde_json::from_slice(&text).map_err(|error| {
        let (path, line, column) = (path.display(), error.line(), error.column());
        problem!("{path} is not a valid request, at line {line}, column {column}")
    })?;
    if let Some(jobs) = request.jobs.filter(|jobs| !(1..=JOBS_MAX).contains(jobs)) {
        return Err(problem!("delta.jobs is {jobs}; set it to a number from 1 to {JOBS_MAX}"));
    }
    if request.max_rate == Some(0) {
        return Err("delta.max-rate is 0; set a positive rate or remove the key".into());
    }
    Ok(request)
}

struct Copier {
    request: Request,
    meter: Arc<Meter>,
}

impl Copier {
    async fn run(&self) -> Result<(), Problem> {
        if self.request.check_only {
            return self.check().await.map(|()| self.meter.enter(Phase::Done));
        }
        for _ in 0..ATTEMPTS_MAX {
            if self.attempt().await? {
                self.meter.enter(Phase::Done);
                return Ok(());
            }
        }
        Err(problem!(
            "a tablespace was created or a database was moved on the source during each of \
             {ATTEMPTS_MAX} attempts; postpone such commands until the copy is complete"
        ))
    }

    /// Runs every check that precedes the first write.
    async fn check(&self) -> Result<(), Problem> {
        let source = Source::open(&self.request).await?;
        Backup::check(&source).await?;
        if let (Some(baseline), Some(facts)) = (&self.request.baseline, source.facts().await?) {
            self.meter.update(|progress| progress.uses_baseline = baseline.is_ancestor_of(&facts));
        }
        self.plan(&source).await.map(drop)
    }

    async fn plan(&self, source: &Source) -> Result<(Listing, Survey), Problem> {
        let mut listing = Listing::read(source).await?;
        let survey = Survey::take(&self.request, &source.server, &mut listing)?;
        let total = listing.files.iter().map(|file| file.size).fold(0, u64::saturating_add);
        self.meter.update(|progress| (progress.total, progress.compared) = (total, 0));
        Ok((listing, survey))
    }

    /// Takes one backup. Returns false if it must be repeated.
    async fn attempt(&self) -> Result<bool, Problem> {
        let source = Source::open(&self.request).await?;
        let backup = Backup::start(&source).await?;
        let rules = self.page_rules(&source, &backup).await?;
        let (Listing { mut files, dirs, .. }, survey) = self.plan(&source).await?;

        self.meter.enter(Phase::Copying);
        let target = Target::prepare(survey, dirs, &source.server)?;
        files.sort_unstable_by_key(|file| std::cmp::Reverse(file.size));
        let work = self.work(&source, &target, files, rules);
        for file in work.run(&source).await? {
            target.remove(&file.path)?;
        }

        self.meter.enter(Phase::Finishing);
        // A standby's control file holds the point at which the copy becomes consistent.
        let control_file = source.control_file().await?;
        let (stop, label) = backup.stop().await?;
        if backup.has_layout_changed().await? {
            return backup.release().await.map(|()| false);
        }
        let parsed = backup_label::parse(&String::from_utf8_lossy(&label))?;
        let range = WalRange {
            timeline: parsed.timeline.unwrap_or(1),
            start: parsed.start,
            stop,
            segment_bytes: source.server.wal_segment_bytes,
        };
        work.check_torn_pages(&range)?;
        self.fetch_wal(&source, &target, range).await?;
        backup.release().await?;
        target.finish(&label, &control_file).map(|()| true)
    }

    async fn page_rules(&self, source: &Source, backup: &Backup<'_>) -> Result<PageRules, Problem> {
        let mut bound = None;
        if let Some(baseline) = &self.request.baseline {
            let facts = source.facts().await?;
            bound = facts.as_ref().and_then(|facts| baseline.bound_for(facts, backup.start));
            let is_ancestor = facts.is_some_and(|facts| baseline.is_ancestor_of(&facts));
            self.meter.update(|progress| progress.uses_baseline = is_ancestor);
        }
        Ok(PageRules {
            bound,
            later_bound: self.request.baseline.as_ref().map(|baseline| baseline.bound),
            start: backup.start,
            checksums: source.server.checksums,
            blocks_per_segment: source.server.blocks_per_segment,
        })
    }

    async fn fetch_wal(
        &self,
        source: &Source,
        target: &Target,
        range: WalRange,
    ) -> Result<(), Problem> {
        let mut files = range.select(&listing::entries(source, "pg_wal").await?)?;
        // The last segment usually ends in zeros, which a comparison with zeros does not fetch.
        if let Some(last) = files.last_mut() {
            target.allocate(&last.path, last.size)?;
            last.local_size = last.size;
        }
        let work = self.work(source, target, files, PageRules::default());
        if let Some(file) = work.run(source).await?.first() {
            return Err(wal_range::removed(&file.path));
        }
        Ok(())
    }

    fn work(&self, source: &Source, to: &Target, files: Vec<File>, rules: PageRules) -> Arc<Work> {
        Arc::new(Work {
            address: source.address.clone(),
            data_dir: to.data_dir.clone(),
            file_mode: to.file_mode,
            files,
            rules,
            jobs: self.request.jobs.unwrap_or(JOBS_DEFAULT),
            meter: self.meter.clone(),
            state: Default::default(),
        })
    }
}

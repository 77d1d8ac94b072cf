//! Prints the progress of a restore or major upgrade until the requested step is over.
use std::time::{Duration, Instant};

use serde_json::json;
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::api::bodies::cutover::Progress;

use super::backups;
use super::findings;
use super::output::Output;
use crate::ctl::Outcome;
use crate::ctl::client::{Client, OutageTimer, listing};
use crate::ctl::failure_output::for_cutover;
use crate::ctl::steps::StepWatch;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a step may last before the member's own status is printed, and the interval between
/// such lines.
const DETAIL_INTERVAL: Duration = Duration::from_secs(10);

/// Watches the record that has replaced the version `previous`, which had this number of `switches`.
pub(super) fn until_done(
    client: &Client,
    action: &str,
    (previous, switches): (u64, u32),
    output: Output,
) -> Outcome {
    let line = |text: &str| output.line(text);
    let (started, mut outage) = (Instant::now(), OutageTimer::default());
    let (mut printed, mut printed_at) = (String::new(), started);
    let mut steps = StepWatch::begin();
    loop {
        let cluster = outage.tolerate(listing(client))?.unwrap_or_default();
        // A member may not have applied the request yet.
        if let Some(progress) = cluster.surus.cutover.as_ref().filter(|it| it.version > previous) {
            let end = |progress: &Progress| outcome((action, switches), progress, &cluster);
            let complete = end(progress).map(|_| for_cutover(client, progress));
            if let Some((complete, outcome)) = complete.as_ref().and_then(|it| Some((it, end(it)?)))
            {
                return conclude(client, (action, complete), outcome, output);
            }
            if printed.is_empty() {
                line("The operation continues if you interrupt this command");
            }
            let detail =
                || detail(progress, &cluster).filter(|_| printed_at.elapsed() >= DETAIL_INTERVAL);
            if let Some(text) =
                Some(progress.step.clone()).filter(|it| *it != printed).or_else(detail)
            {
                line(&format!("{:6.1} s  {text}", started.elapsed().as_secs_f64()));
                (printed, printed_at) = (progress.step.clone(), Instant::now());
            }
            steps.observe(&cluster);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Prints the result of the `action`, which for a drill includes its report.
fn conclude(
    client: &Client,
    (action, progress): (&str, &Progress),
    outcome: Outcome<Vec<String>>,
    output: Output,
) -> Outcome {
    let (mut document, mut details) = (json!(progress), Vec::new());
    if action == "verify" {
        match backups::drill_report(client, progress.id) {
            Ok(report) => {
                details.extend(report.iter().flat_map(backups::details));
                document["report"] = json!(report);
            }
            Err(problem) => details.push(format!("  Could not read the report: {problem}")),
        }
    }
    output.document(&document);
    let lines = outcome?;
    let (title, rest) = lines.split_at(lines.len().min(1));
    title.iter().chain(&details).chain(rest).for_each(|text| output.line(text));
    Ok(())
}

/// Waits until `--finish` no longer waits for any of these members.
pub(super) fn until_copied(client: &Client, awaited: &[String], output: Output) -> Outcome {
    let line = |text: &str| output.line(text);
    let names = awaited.join(" or ");
    line(&format!(
        "Waiting until {names} has caught up; nothing changes if you interrupt this command"
    ));
    let (mut printed_at, mut outage) = (Instant::now(), OutageTimer::default());
    let mut steps = StepWatch::begin();
    loop {
        std::thread::sleep(POLL_INTERVAL);
        let Some(cluster) = outage.tolerate(listing(client))? else { continue };
        if cluster.surus.cutover.as_ref().is_none_or(|it| it.awaited.is_empty()) {
            return Ok(());
        }
        steps.observe(&cluster);
        if printed_at.elapsed() >= DETAIL_INTERVAL {
            let members = cluster.surus.members.iter().filter(|it| awaited.contains(it.0));
            for (name, member) in members.filter(|(_, member)| member.step.is_none()) {
                line(&format!("{name}: {}", member.sentence.as_deref().unwrap_or_default()));
            }
            printed_at = Instant::now();
        }
    }
}

fn detail(progress: &Progress, cluster: &Cluster) -> Option<String> {
    let own = || {
        let member = cluster.surus.members.get(&progress.member)?;
        let has_part = member.node_state.as_deref() == Some("cutover");
        let is_news = member.step.is_none() || member.recovery.is_some();
        let sentence = member.sentence.as_ref().filter(|_| has_part && is_news)?;
        Some(format!("{}: {sentence}", progress.member))
    };
    let next = progress.next.as_deref().unwrap_or("wait");
    let silent =
        || is_silent(progress, cluster).then(|| format!("{} is down; {next}", progress.member));
    let no_leader = cluster.surus.no_leader.as_ref().map(|why| format!("no leader: {why}; {next}"));
    no_leader.or_else(silent).or_else(own)
}

fn is_silent(progress: &Progress, cluster: &Cluster) -> bool {
    !cluster.members.iter().any(|it| it.name == progress.member)
}

/// Returns the last lines once the `action` is over, or `None` while it continues.
fn outcome(
    (action, switches): (&str, u32),
    progress: &Progress,
    cluster: &Cluster,
) -> Option<Outcome<Vec<String>>> {
    let Progress { operation, step, problem, .. } = progress;
    let is_serving = cluster.members.iter().any(|it| {
        let state = cluster.surus.members.get(&it.name).and_then(|it| it.node_state.as_deref());
        it.is_primary() && it.state == "running" && state == Some("leading")
    });
    let failure = problem.as_ref().map(|why| format!("the {operation} failed: {why}"));
    let mut lines = match (progress.state.as_str(), action) {
        ("ready", _) => recovery(progress, format!("Ready: {step}")),
        // Surus 0.10.0 calls a passed drill `canceled`.
        ("finished" | "canceled", "verify") if failure.is_none() && progress.reached.is_some() => {
            recovery(progress, "Success: the backup can be restored".into())
        }
        ("canceled", "cancel") | ("switched", "cancel") | ("finished", _) => {
            vec![format!("Success: {step}")]
        }
        ("returning", "cancel") if is_silent(progress, cluster) => {
            vec![format!(
                "Success: canceled; {} discards the new data when it is back",
                progress.member
            )]
        }
        ("canceled", _) => {
            let why = failure.unwrap_or_else(|| format!("the {operation} was canceled"));
            return Some(Err(format!("{why}\nThe cluster's data is unchanged").into()));
        }
        ("switched", "undo") if progress.switches == switches => {
            let why = problem.as_deref().unwrap_or("it was canceled");
            return Some(Err(format!("the undo did not take place: {why}").into()));
        }
        ("switched", _) if is_serving => vec![format!("Success: {step}")],
        _ => return None,
    };
    lines.extend(
        problem.iter().filter(|_| progress.is_active()).map(|why| format!("Warning: {why}")),
    );
    if !progress.refreshing.is_empty() {
        lines.push(format!("Still catching up: {}", progress.refreshing.join(", ")));
    }
    lines.extend(progress.next.iter().map(|next| format!("Next: {next}")));
    Some(Ok(lines))
}

fn recovery(progress: &Progress, title: String) -> Vec<String> {
    let rows = [
        ("Recovery stopped", &progress.reached),
        ("Last restored commit:", &progress.last_commit),
        ("As PostgreSQL's OS user on that host, run:", &progress.psql),
    ];
    let rows =
        rows.into_iter().filter_map(|(name, text)| Some(format!("  {name} {}", text.as_ref()?)));
    let found = match &progress.findings {
        Some(found) => findings::lines(found),
        None if progress.has_findings => {
            vec!["Warning: could not read the findings; see GET /why/cluster".into()]
        }
        None => Vec::new(),
    };
    [title].into_iter().chain(rows).chain(found).collect()
}

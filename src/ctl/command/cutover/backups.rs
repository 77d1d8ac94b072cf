//! `backups`: shows the last backup, the recoverable periods and the reports of the drills.
use serde_json::json;
use surus_pure::api::bodies::backups::Backups;
use surus_pure::cluster::backups::time_text;
use surus_pure::cluster::cutover::{DrillReport, DrillResult};
use surus_pure::problem::Problem;

use crate::ctl::args::{self, Format};
use crate::ctl::client::{Client, decode, parse};
use crate::ctl::render::table::{self, line};
use crate::ctl::{Outcome, select};

pub fn backups(client: &Client, task: &args::Backups) -> Outcome {
    select::cluster(client, task.cluster.as_deref())?;
    let body = fetch(client)?;
    match task.format {
        Format::Pretty => text(&body).iter().for_each(|text| line(text)),
        format => line(&table::document(format, &json!(body))),
    }
    Ok(())
}

fn fetch(client: &Client) -> Result<Backups, Problem> {
    let response = client.any("/backups")?;
    // A daemon without the route treats the request as a health check, which fails.
    if response.code == 503 {
        return Err("the member runs a version of Surus that does not know the backups".into());
    }
    parse(response).and_then(decode)
}

/// Returns the report of the drill `id`. There is none until every member runs 0.11.0.
pub(super) fn drill_report(client: &Client, id: u64) -> Result<Option<DrillReport>, Problem> {
    Ok(fetch(client)?.drills.into_iter().find(|report| report.id == id))
}

fn text(body: &Backups) -> Vec<String> {
    let mut lines = vec![match (&body.last, body.listed_at, &body.problem) {
        (Some(last), ..) => {
            format!("Last backup: {}, ended at {}", last.label, time_text(last.ended_at))
        }
        (None, Some(_), None) => "Last backup: none".into(),
        (None, _, Some(_)) => "Last backup: unknown".into(),
        (None, None, None) => {
            "Last backup: unknown; no leader has listed the backups (see restore.list)".into()
        }
    }];
    lines.extend(body.periods.iter().map(|period| format!("Recoverable: {}", period.text())));
    let listed = body.count.zip(body.listed_at);
    lines
        .extend(listed.map(|(count, at)| format!("Backups: {count}, listed at {}", time_text(at))));
    lines.extend(
        body.problem.iter().map(|why| format!("Warning: could not list the backups: {why}")),
    );
    for drill in &body.drills {
        let result = match drill.result {
            DrillResult::Passed => "passed",
            DrillResult::Failed => "failed",
            DrillResult::Canceled => "canceled",
        };
        let (time, member) = (time_text(drill.started_at.cast_signed()), &drill.member);
        lines.extend([String::new(), format!("Drill of {time} on {member}: {result}")]);
        let (kind, value) = (drill.target.kind.name(), &drill.target.value);
        lines.push(format!("  Target: {kind} {value} on timeline {}", drill.timeline));
        lines.extend(details(drill));
    }
    lines
}

pub(super) fn details(drill: &DrillReport) -> Vec<String> {
    let mut lines =
        vec![format!("  Backup: {}", drill.backup.as_deref().unwrap_or("chosen by the method"))];
    lines.extend(drill.seconds.map(|seconds| format!("  Duration: {seconds} s")));
    lines.extend(drill.problem.iter().map(|why| format!("  Error: {why}")));
    if let Some(output) = &drill.last_lines {
        lines.push("  Check: passed".into());
        lines.extend(output.iter().map(|text| format!("    {text}")));
    }
    lines
}

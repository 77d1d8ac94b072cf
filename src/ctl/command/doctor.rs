//! `doctor`: collects the findings of all members into one list.
pub(crate) mod balancers;
mod text;
mod unreachable;
pub(crate) mod untried_methods;

use std::time::Duration;

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use self::text::{describe, severity_label};
use crate::ctl::args::{Doctor, Format};
use crate::ctl::client::{Client, Endpoint, concurrently, parse};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::{Outcome, Stop, select};
use surus_pure::doctor::{Finding, Severity, merged, query_failed, without_raft};
use surus_pure::problem::{Problem, ResultExt};

/// The Nagios exit code for an unknown status.
const UNKNOWN: i32 = 3;

/// The timeout of `/doctor`, which takes up to 17 s on an overloaded host.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(22);

/// Clock skew, in ms, above which a finding is reported.
const CLOCK_SKEW_MAX_MS: i64 = 3_000;

const COLUMNS: [Column; 5] = [
    Column::left("Severity"),
    Column::left("Member"),
    Column::left("Id"),
    Column::left("Finding"),
    Column::left("Remedy"),
];

pub fn doctor(client: &Client, task: &Doctor) -> Outcome {
    let found = match collect(client, task.cluster.as_deref()) {
        // Exit status 1 would mean that there are only warnings.
        Err(Stop::Error(why)) => {
            match task.check {
                true => line(&status_line(&format!("UNKNOWN: {why}"))),
                false => eprintln!("Error: {why}"),
            }
            return Err(Stop::Code(UNKNOWN));
        }
        found => found?,
    };
    line(&match (task.check, task.format) {
        (true, _) => status_line(&summary(&found)),
        (_, Format::Pretty) => {
            text::render(&found, task.all, crate::ctl::render::terminal::width())
        }
        (_, Format::Json) => json!(found).to_string(),
        (_, format) => {
            table::render(format, None, &COLUMNS, &found.iter().map(row).collect::<Vec<_>>())
        }
    });
    match code(&found) {
        0 => Ok(()),
        code => Err(Stop::Code(code)),
    }
}

/// Returns the findings of all members. A finding that several members report is listed once.
fn collect(client: &Client, cluster: Option<&str>) -> Outcome<Vec<Finding>> {
    let (scope, body) = select::cluster(client, cluster)?;
    let (mut reports, mut clocks, mut seen) = (Vec::new(), Vec::new(), Vec::new());
    let mut untried = Vec::new();
    let (mut members, silent) = (select::all(&body), unreachable::names(&body));
    let isolated = concurrently(&silent, |name| {
        let it = unreachable::probe(client, &body, name)?;
        let own = query(client, &it.endpoint).and_then(|answer| parse_findings(&answer));
        let own = own.unwrap_or_else(|error| vec![query_failed(name, &error.to_string())]);
        Some(without_raft((name, &it.address), &body.surus.node, it.awaited.as_deref(), own))
    });
    members.retain(|member| !silent.contains(&member.name.as_str()));
    let answers = concurrently(&members, |member| {
        let sent_at = Timestamp::now();
        (query(client, &member.base), [sent_at, Timestamp::now()])
    });
    for (member, (answer, times)) in members.into_iter().zip(answers) {
        untried.push(answer.as_ref().ok().and_then(untried_methods::untried));
        match answer.and_then(|answer| Ok((parse_findings(&answer)?, answer))) {
            Ok((findings, answer)) => {
                clocks.extend(Clock::of(&member.name, &answer, times));
                seen.extend(balancers::HealthChecks::of(&member, &answer));
                reports.push(findings);
            }
            Err(error) => reports.push(vec![query_failed(&member.name, &error.to_string())]),
        }
    }
    if reports.is_empty() {
        // Neither a witness nor a node that has not joined a cluster lists itself.
        let endpoint = client.reachable_endpoint()?;
        reports.push(parse_findings(&query(client, &endpoint)?)?);
    }
    reports.extend(isolated.into_iter().flatten());
    reports.push(Vec::from_iter(clock_skew(&clocks)));
    reports.push(Vec::from_iter(balancers::findings(&seen)));
    reports.push(Vec::from_iter(untried_methods::finding(&scope, untried)));
    Ok(merged(&reports))
}

fn query(client: &Client, endpoint: impl Into<Endpoint>) -> Result<Value, Problem> {
    client.call("GET", endpoint, "/doctor", None, RESPONSE_TIMEOUT).and_then(parse)
}

fn parse_findings(answer: &Value) -> Result<Vec<Finding>, Problem> {
    Deserialize::deserialize(&answer["findings"]).context("could not parse the member's findings")
}

/// The offset of a member's wall clock from the local clock.
struct Clock {
    name: String,
    /// Lower and upper bound of the offset in ms; the request's round trip makes it uncertain.
    /// Negative values mean that the member's clock is behind.
    ahead_ms: [i64; 2],
}

impl Clock {
    /// Returns `None` if the response has no valid time.
    fn of(name: &str, answer: &Value, [sent_at, answered]: [Timestamp; 2]) -> Option<Clock> {
        let wall: Timestamp = answer["wall"].as_str()?.parse().ok()?;
        let ahead_ms = [answered, sent_at].map(|at| wall.as_millisecond() - at.as_millisecond());
        Some(Clock { name: name.to_owned(), ahead_ms })
    }
}

/// Reports the two clocks with the largest certain skew. Wall clocks do not affect decisions
/// between members.
fn clock_skew(clocks: &[Clock]) -> Option<Finding> {
    let first = clocks.iter().max_by_key(|clock| clock.ahead_ms[0])?;
    let last = clocks.iter().min_by_key(|clock| clock.ahead_ms[1])?;
    let skew_ms = first.ahead_ms[0] - last.ahead_ms[1];
    (skew_ms > CLOCK_SKEW_MAX_MS).then(|| Finding {
        severity: Severity::Warning,
        member: None,
        id: "clocks".into(),
        sentence: format!(
            "the clock of {} is {} s ahead of the clock of {}, so their log timestamps are not \
             comparable and scheduled actions run at the wrong time",
            first.name,
            skew_ms / 1000,
            last.name
        ),
        remedy: "run `timedatectl set-ntp true` on both hosts, or fix their time servers".into(),
    })
}

fn code(found: &[Finding]) -> i32 {
    match found.first().map(|finding| finding.severity) {
        Some(Severity::Critical) => 2,
        Some(Severity::Warning) => 1,
        Some(Severity::Info) | None => 0,
    }
}

fn summary(found: &[Finding]) -> String {
    let urgent: Vec<&Finding> = found.iter().filter(|one| one.severity < Severity::Info).collect();
    match urgent.first() {
        None => String::from("OK: no risks found"),
        Some(first) => {
            let all: Vec<String> = urgent.iter().map(|finding| describe(finding)).collect();
            format!("{}: {}", severity_label(first.severity), all.join("; "))
        }
    }
}

/// Escapes text for Nagios, which reads one line and takes everything after `|` for measurements.
fn status_line(text: &str) -> String {
    crate::ctl::render::escape::one_line(text).replace('|', "/")
}

fn row(finding: &Finding) -> Row {
    let cells = json!({"Severity": severity_label(finding.severity), "Member": finding.member, "Id": finding.id,
        "Finding": finding.sentence, "Remedy": finding.remedy});
    cells.as_object().cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing;

    fn text(found: &[Finding], all: bool) -> String {
        text::render(found, all, None)
    }

    fn finding(severity: Severity, member: &str, id: &str, sentence: &str) -> Finding {
        let member = (!member.is_empty()).then(|| member.to_owned());
        Finding { severity, member, id: id.into(), sentence: sentence.into(), remedy: "do".into() }
    }

    /// Spec: CON-18.
    #[test]
    fn findings_are_deduplicated_and_sorted_by_severity() {
        let found = merged(&[
            vec![
                finding(Severity::Warning, "n2", "silent", "it does not answer"),
                finding(Severity::Critical, "", "no_quorum", "no majority"),
            ],
            vec![
                finding(Severity::Warning, "n2", "silent", "it does not answer"),
                finding(Severity::Warning, "n1", "slot_lost", "the replication slot a is lost"),
                finding(Severity::Warning, "n1", "slot_lost", "the replication slot b is lost"),
            ],
        ]);
        let ids: Vec<&str> = found.iter().map(|finding| finding.id.as_str()).collect();
        assert_eq!(ids, ["no_quorum", "silent", "slot_lost", "slot_lost"]);
        assert_eq!(code(&found), 2);
        assert!(summary(&found).starts_with("CRITICAL: no majority; n2: it does not answer"));
        assert!(
            text(&found, false)
                .starts_with("CRITICAL  no majority\n          to do: do\n\nWARNING   n2:")
        );
    }

    #[test]
    fn text_is_wrapped_at_spaces_with_hanging_indent() {
        let found =
            [finding(Severity::Warning, "n1", "crashed", "one two three /a/very/long/path")];
        let expected = "WARNING   n1: one two\n          three\n          /a/very/long/path\n          to do: do";
        assert_eq!(text::render(&found, false, Some(24)), expected);
    }

    /// The wording can differ between versions.
    #[test]
    fn missing_copies_are_listed_once_per_slot() {
        let missing = |subject: &str, slot: &str| {
            let text = format!(
                "{subject} has no usable copy of the logical slot {slot}; a failover to it would \
                 lose the slot"
            );
            finding(Severity::Warning, "n2", "slot_copy_missing", &text)
        };
        let all = ["it", "this member"]
            .map(|subject| ["a", "b", "slot"].map(|slot| missing(subject, slot)));
        assert_eq!(merged(&all.clone().map(Vec::from)), all[0]);
    }

    #[test]
    fn unreachable_member_is_not_reported_healthy() {
        let row = json!({"name": "n2", "api_url": "http://127.0.0.1:1/patroni"});
        let client = testing::client(move |_| Some(json!([row])));
        let found = collect(&client, None).expect("the cluster responds");
        let reported = found.iter().map(|one| (one.id.as_str(), one.member.as_deref()));
        assert_eq!(reported.collect::<Vec<_>>(), [("unasked", Some("n2"))]);
        assert!(
            found[0].remedy.starts_with("fix the reported error"),
            "the cause may be an expired certificate"
        );
    }

    /// Another version may use a different format for its findings.
    #[test]
    fn unparsable_findings_are_an_error() {
        let read = |findings: Value| parse_findings(&json!({ "findings": findings })).ok();
        assert_eq!(read(json!([])), Some(vec![]));
        assert_eq!(read(json!([{"severity": "grave"}])), None);
    }

    /// A slow response gives only a loose bound on the clock offset.
    #[test]
    fn only_certain_clock_skew_is_reported() {
        let at = |second: i64| Timestamp::from_second(1_800_000_000 + second).expect("a time");
        let clock = |name: &str, wall: i64, answered: i64| {
            let answer = json!({"wall": at(wall).to_string()});
            Clock::of(name, &answer, [at(0), at(answered)]).expect("the response contains the time")
        };
        let reported = |clocks: &[Clock]| clock_skew(clocks).map(|finding| finding.sentence);
        assert_eq!(reported(&[clock("n1", 0, 1), clock("n2", 4, 1)]), None);
        assert_eq!(reported(&[clock("n1", 0, 1), clock("n2", 9, 9)]), None);
        let sentence = reported(&[clock("n1", 0, 0), clock("n2", 60, 0), clock("n3", -60, 0)]);
        let sentence = sentence.expect("the skew is reported");
        assert!(
            sentence.starts_with("the clock of n2 is 120 s ahead of the clock of n3,"),
            "{sentence}"
        );
        assert!(Clock::of("old", &json!({}), [at(0), at(0)]).is_none() && reported(&[]).is_none());
    }

    /// Almost every host has informational findings.
    /// Spec: CON-18.
    #[test]
    fn informational_findings_exit_with_zero() {
        let found = [finding(Severity::Info, "", "even_voters", "4 voters")];
        assert_eq!((code(&found), summary(&found).as_str()), (0, "OK: no risks found"));
        let nothing = "No risks found.";
        assert_eq!((code(&found[..0]), text(&[], true).as_str()), (0, nothing));
        let counted = format!("{nothing}\n\nInformational findings: 1 (use --all to list them)");
        assert_eq!(text(&found, false), counted);
        assert_eq!(text(&found, true), "INFO      4 voters\n          to do: do");
        assert_eq!(code(&[finding(Severity::Warning, "n1", "fenced", "x")]), 1);
    }
}

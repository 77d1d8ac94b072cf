//! Formats the explanations of `why` and `switchover --dry-run` for a terminal of 80 columns.
use std::collections::BTreeMap;

use jiff::Timestamp;

use surus_pure::api::bodies::diagnosis::Diagnosis;
use surus_pure::api::format::units::size;
use surus_pure::why::milestones::GuardAction;
use surus_pure::why::{Change, Check, DryRun, Explanation, Outage, OutageKind, Promotion};

const WIDTH: usize = 80;
/// The width of a label, including its indentation.
const LABEL: usize = 14;

/// Lines of text, each wrapped below the end of its prefix.
#[derive(Default)]
struct Page(Vec<String>);

impl Page {
    /// Adds `text` after `prefix`. Control characters become spaces, because names and messages come
    /// from the cluster.
    fn wrap(&mut self, prefix: &str, text: &str) {
        let indent = prefix.chars().count();
        let (mut line, mut is_empty) = (prefix.replace(char::is_control, " "), true);
        let words = text.split(|it: char| it.is_whitespace() || it.is_control());
        for word in words.filter(|word| !word.is_empty()) {
            if !is_empty && line.chars().count() + 1 + word.chars().count() > WIDTH {
                self.0.push(std::mem::replace(&mut line, " ".repeat(indent)));
            } else if !is_empty {
                line.push(' ');
            }
            line.push_str(word);
            is_empty = false;
        }
        self.0.push(line);
    }

    fn field(&mut self, label: &str, text: &str) {
        self.wrap(&format!("{:LABEL$}", format!("  {label}:")), text);
    }

    fn optional(&mut self, label: &str, text: &Option<String>) {
        text.iter().for_each(|text| self.field(label, text));
    }

    /// Adds the last lines of a running command.
    fn output(&mut self, lines: &[String]) {
        for (index, line) in lines.iter().enumerate() {
            let label = if index == 0 { "  Output:" } else { "" };
            self.wrap(&format!("{label:LABEL$}"), line);
        }
    }

    fn blank(&mut self) {
        self.0.push(String::new());
    }

    fn finish(self) -> String {
        self.0.join("\n")
    }
}

/// Formats the state of the cluster and its last change of primary.
pub fn cluster(
    explanation: &Explanation,
    is_standby_cluster: bool,
    out_of_service: &BTreeMap<String, Diagnosis>,
    warning: &Option<String>,
) -> String {
    let mut page = Page::default();
    let label = if is_standby_cluster { "Standby leader: " } else { "Primary: " };
    let shown = explanation.no_primary.as_ref().map(|it| (&it.error, &it.remedy));
    let (repeated, others): (Vec<_>, Vec<_>) =
        out_of_service.iter().partition(|(_, it)| shown == Some((&it.error, &it.remedy)));
    let output: Vec<String> = repeated.iter().flat_map(|(_, it)| it.last_lines.clone()).collect();
    match &explanation.no_primary {
        Some(found) => outage(&mut page, found, &output),
        None => page.wrap(label, explanation.primary.as_deref().unwrap_or_default()),
    }
    page.optional("Warning", warning);
    if let Some(last) = &explanation.last_change {
        quorum_warning(&mut page, explanation);
        page.blank();
        page.wrap("Last change: ", &last.title);
        page.field("When", &time(&last.at));
        page.field("Cause", &last.description);
        // The details of an earlier change would push the present outage off the screen.
        if explanation.no_primary.is_none() {
            change(&mut page, last);
        }
    }
    others.into_iter().for_each(|(name, found)| diagnosis(&mut page, name, found));
    for saved in &explanation.saved_wal {
        page.blank();
        page.wrap("Saved WAL: ", &saved.member);
        page.field("Place", &saved.path);
        page.field("Contents", &saved.description);
        if let Some([first, last]) = &saved.period {
            page.field("First at", first);
            page.field("Last at", last);
        }
        page.field("To do", &saved.remedy);
    }
    page.finish()
}

fn diagnosis(page: &mut Page, name: &str, found: &Diagnosis) {
    page.blank();
    page.wrap("Out of service: ", name);
    page.field("Cause", &found.text());
    page.output(&found.last_lines);
    page.field("To do", &found.remedy);
}

/// Formats the waits that keep no member out of service, to follow another text.
pub fn waits(waits: &BTreeMap<String, Vec<Diagnosis>>) -> String {
    let mut page = Page::default();
    for (name, waits) in waits {
        for wait in waits {
            page.blank();
            page.wrap("Waiting: ", name);
            page.field("Step", &wait.text());
            page.output(&wait.last_lines);
            page.field("To do", &wait.remedy);
        }
    }
    page.0.iter().map(|line| format!("\n{line}")).collect()
}

/// Formats the latest suspensions and stops by a guard, to follow the text of [`cluster`].
pub fn guard(actions: &[GuardAction]) -> String {
    let mut page = Page::default();
    for action in actions {
        page.blank();
        page.wrap("Interruption: ", &action.what);
        page.field("When", &time(&action.at));
    }
    page.0.iter().map(|line| format!("\n{line}")).collect()
}

fn quorum_warning(page: &mut Page, explanation: &Explanation) {
    if !explanation.quorum {
        let node = &explanation.node;
        page.field("Warning", &format!("{node} has no quorum, so its view may be out of date"));
    }
}

fn outage(page: &mut Page, outage: &Outage, output: &[String]) {
    let is_certain = outage.kind != OutageKind::NoQuorum;
    page.wrap(if is_certain { "No primary: " } else { "No primary known: " }, &outage.description);
    page.optional("Cause", &outage.cause);
    page.optional("Error", &outage.error);
    page.output(output);
    for (index, it) in outage.members.iter().enumerate() {
        let label = if index == 0 { "  Members:" } else { "" };
        page.wrap(&format!("{label:LABEL$}{} ", it.member), &it.reason);
    }
    page.field("To do", &outage.remedy);
}

fn change(page: &mut Page, change: &Change) {
    page.optional("Error", &change.error);
    if let Some(by) = &change.requested_by {
        page.field("Request", &format!("by {} from {} at {}", by.user, by.address, time(&by.at)));
    }
    change.notes.iter().for_each(|note| page.field("Note", note));
    page.field("Choice", &change.choice);
    if let Some(loss) = &change.loss {
        page.field("Lost", &loss.description);
    }
    page.optional("To do", &change.remedy);
    let Some(old) = &change.old_primary else { return };
    page.blank();
    candidates(page, change);
    page.blank();
    if change.phases.is_empty() {
        return page
            .wrap("Phases: ", "not recorded; the arbiter changed, or is still measuring them");
    }
    page.wrap("", &format!("Phases, in seconds after the last heartbeat of {old}:"));
    for phase in &change.phases {
        page.wrap(&format!("{:8.2}  ", phase.ms as f64 / 1000.0), phase.label());
    }
}

fn candidates(page: &mut Page, change: &Change) {
    let names = change.candidates.iter().map(|it| it.member.chars().count());
    let width = names.max().unwrap_or(0).max("Candidate".len());
    let mut row = |name: &str, timeline: &str, position: &str, verdict: &str| {
        page.wrap(&format!("{name:width$}  {timeline:>2}  {position:12}  "), verdict);
    };
    row("Candidate", "TL", "Position", "Verdict");
    for it in &change.candidates {
        let timeline = it.timeline.map_or("-".into(), |timeline| timeline.to_string());
        let verdict = match it.member == change.new_primary {
            true => it.outcome.clone(),
            false => format!("{}: {}", it.outcome, it.reason),
        };
        row(&it.member, &timeline, it.position.as_deref().unwrap_or("unknown"), &verdict);
    }
}

/// Formats whether one member could be promoted.
pub fn member(explanation: &Explanation, member: &Promotion, found: Option<&Diagnosis>) -> String {
    let mut page = Page::default();
    let checks = [
        ("Automatic", &member.automatic),
        ("Switchover", &member.switchover),
        ("Failover", &member.failover),
    ];
    let is_possible = |check: &Option<Check>| check.as_ref().is_some_and(|it| it.possible);
    let verdict = match (is_possible(&member.automatic), is_possible(&member.failover)) {
        _ if member.is_primary => "is the primary",
        _ if member.promotable => "can be promoted now",
        (true, _) => "can be promoted automatically, but a request may be refused",
        (false, true) => "can be promoted only on request",
        (false, false) => "cannot be promoted now",
    };
    page.wrap("", &format!("{} {verdict}", member.member));
    page.field("Position", &position(member));
    for (label, check) in checks {
        page.optional(label, &check.as_ref().map(answer));
    }
    quorum_warning(&mut page, explanation);
    found.into_iter().for_each(|found| diagnosis(&mut page, &member.member, found));
    page.finish()
}

/// Formats the result of `switchover --dry-run`.
pub fn dry_run(result: &DryRun) -> String {
    let mut page = Page::default();
    let clause = |word: &str, value: &Option<String>| {
        value.as_ref().map(|value| format!(" {word} {value}")).unwrap_or_default()
    };
    let route = clause("from", &result.primary) + &clause("to", &result.candidate);
    let at = clause("at", &result.scheduled_at.as_deref().map(time));
    let verdict = if result.accepted { "accepted" } else { "refused" };
    page.wrap("", &format!("A switchover{route}{at} would be {verdict}. Nothing was changed."));
    page.optional("Reason", &result.refusal);
    result.warnings.iter().for_each(|warning| page.field("Warning", warning));
    for it in &result.members {
        let verdict = match &it.switchover {
            Some(Check { possible: true, .. }) => "; can take over now".to_owned(),
            Some(Check { reason: Some(why), .. }) if result.refusal.as_ref() != Some(why) => {
                format!("; {why}")
            }
            _ => String::new(),
        };
        page.field("Candidate", &format!("{}, position {}{verdict}", it.member, position(it)));
    }
    page.finish()
}

fn position(member: &Promotion) -> String {
    let Some((timeline, at)) = member.timeline.zip(member.position.as_ref()) else {
        return "unknown".into();
    };
    let lag = member.lag_bytes.map(|bytes| format!(", {} behind", size(bytes)));
    format!("{at} on timeline {timeline}{}", lag.unwrap_or_default())
}

fn answer(check: &Check) -> String {
    match (check.possible, &check.reason) {
        (true, None) => "yes".into(),
        (true, Some(remark)) => format!("yes; {remark}"),
        (false, reason) => format!("no: {}", reason.as_deref().unwrap_or_default()),
    }
}

fn time(at: &str) -> String {
    let parsed = at.parse::<Timestamp>();
    parsed.map_or(at.to_owned(), |at| at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_is_wrapped_below_its_label_without_control_characters() {
        let mut page = Page::default();
        page.field("Error", &format!("\u{1b}[2J{}\nend", "word ".repeat(20)));
        let [first, second] = &page.0[..] else { panic!("{:?}", page.0) };
        assert!(first.starts_with("  Error:      [2Jword") && first.len() <= WIDTH, "{first}");
        assert!(second.starts_with("              word") && second.ends_with("word end"));
    }
}

//! Formats the findings for a terminal.
use crate::ctl::render::terminal::with_whole_commands;
use surus_pure::doctor::{Finding, Severity};

/// The column at which the text of a finding begins.
const INDENT: usize = 10;

pub(super) fn severity_label(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "CRITICAL",
        Severity::Warning => "WARNING",
        Severity::Info => "INFO",
    }
}

pub(super) fn describe(finding: &Finding) -> String {
    match &finding.member {
        Some(member) => format!("{member}: {}", finding.sentence),
        None => finding.sentence.clone(),
    }
}

/// Formats the findings. Every host has informational ones, which are only counted unless `all`.
pub(super) fn render(found: &[Finding], all: bool, width: Option<usize>) -> String {
    let listed = found.iter().filter(|one| all || one.severity < Severity::Info);
    let mut blocks: Vec<String> = listed.map(|one| block(one, width)).collect();
    let omitted = found.len() - blocks.len();
    if blocks.is_empty() {
        blocks.push(String::from("No risks found."));
    }
    if omitted > 0 {
        blocks.push(format!("Informational findings: {omitted} (use --all to list them)"));
    }
    blocks.join("\n\n")
}

fn block(finding: &Finding, width: Option<usize>) -> String {
    let text = paragraph(severity_label(finding.severity), &describe(finding), width);
    format!("{text}\n{}", paragraph("", &format!("to do: {}", finding.remedy), width))
}

/// Returns `text` indented after `label`. A path or command stays whole, so that it can be copied.
fn paragraph(label: &str, text: &str, width: Option<usize>) -> String {
    with_whole_commands(text, |text| fill(label, text, width))
}

fn fill(label: &str, text: &str, width: Option<usize>) -> String {
    let fits = |line: &str, word: &str| {
        width.is_none_or(|width| line.chars().count() + word.chars().count() < width)
    };
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            None => lines.push(format!("{label:INDENT$}{word}")),
            Some(line) if fits(line, word) => line.extend([" ", word]),
            Some(_) if word.is_empty() => {}
            Some(_) => lines.push(format!("{:INDENT$}{word}", "")),
        }
    }
    lines.join("\n")
}

//! `surus replay`: steps through the recorded transitions of a node. It can run on any machine.
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::Value;

use crate::ctl::input::{read_answer, read_json};
use crate::ctl::render::table::line;
use crate::ctl::render::terminal::printable;
use surus_pure::flow::any as flows;
use surus_pure::input::RECORDING_BYTES_MAX;
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::replay::history::{History, Transition};
use surus_pure::replay::{Outcome, Replay};

/// `surus replay …`
#[derive(Args, Debug)]
pub struct ReplayArgs {
    /// A dump (from `surus dump --json`, with or without --all) or the history of a simulation run
    file: PathBuf,
    /// Wait for Enter after each transition
    #[arg(long)]
    step: bool,
    /// Stop after this transition number
    #[arg(long, value_name = "SEQ")]
    until: Option<usize>,
    /// Show where another recording diverges from this one
    #[arg(long, value_name = "OTHER", conflicts_with_all = ["step", "until"])]
    diff: Option<PathBuf>,
    /// Show only this node's transitions
    #[arg(long)]
    node: Option<String>,
    /// Show only this flow's transitions
    #[arg(long)]
    flow: Option<String>,
}

/// Runs `surus replay` and returns the exit code: 0 on success, 1 if the current code decides
/// differently or the recordings differ, and 2 if a file cannot be read.
pub fn run(args: &ReplayArgs) -> i32 {
    let done = match &args.diff {
        Some(other) => read(args, &args.file).and_then(|one| Ok((one, read(args, other)?))),
        None => read(args, &args.file).map(|one| (one, History::default())),
    };
    match (done, &args.diff) {
        (Err(error), _) => {
            eprintln!("{}", printable(&error.to_string()));
            2
        }
        (Ok((one, two)), Some(_)) => print_divergence(&one, &two),
        (Ok((history, _)), None) => show(&history, args).unwrap_or(0),
    }
}

fn read(args: &ReplayArgs, file: &Path) -> Result<History, Problem> {
    let text = read_json(file, RECORDING_BYTES_MAX)?;
    let mut history = History::parse(&text).context(file.display())?;
    let wanted = |filter: &Option<String>, text: &str| filter.as_ref().is_none_or(|f| f == text);
    history.transitions.retain(|t| wanted(&args.node, &t.node) && wanted(&args.flow, &t.flow));
    match history.transitions.is_empty() {
        true => {
            let shown = file.display();
            Err(problem!("{shown}: no transitions match the given node or flow"))
        }
        false => Ok(history),
    }
}

/// Escapes the control characters of the text that is written, which comes from a file.
struct Printable<W>(W);

impl<W: Write> Write for Printable<W> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.0.write_all(printable(&String::from_utf8_lossy(text)).as_bytes())?;
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Prints the transitions. A closed pipe ends the listing.
fn show(history: &History, args: &ReplayArgs) -> io::Result<i32> {
    let mut out = Printable(io::stdout().lock());
    let mut mismatches = 0;
    let mut decisions = history.decisions.iter().peekable();
    let count = history.transitions.len().min(args.until.unwrap_or(usize::MAX));
    for (index, transition) in history.transitions[..count].iter().enumerate() {
        let due = |d: &&Value| d["at"].as_str().is_some_and(|at| at <= transition.at.as_str());
        while let Some(decision) = decisions.next_if(due) {
            write_decision(&mut out, decision)?;
        }
        let replayed = history.replay(index);
        mismatches += i32::from(matches!(replayed.outcome, Outcome::Otherwise(_)));
        write_transition(&mut out, index + 1, transition, &replayed)?;
        if args.step && index + 1 < count {
            out.flush()?;
            read_answer();
        }
    }
    for decision in decisions.filter(|_| count == history.transitions.len()) {
        write_decision(&mut out, decision)?;
    }
    let verdict = match mismatches {
        0 => String::from(
            "the current code makes the same decision in every transition that can be replayed",
        ),
        n => format!("the current code decides {n} of them differently"),
    };
    writeln!(out, "{count} transitions: {verdict}")?;
    Ok(i32::from(mismatches > 0))
}

fn write_transition(
    out: &mut impl Write,
    number: usize,
    transition: &Transition,
    replayed: &Replay,
) -> io::Result<()> {
    let Transition { node, flow, at, .. } = transition;
    let (from, to) = (transition.text("from"), transition.text("to"));
    let from = if from.is_empty() { "nowhere" } else { from };
    writeln!(out, "#{number} {at} {node} {flow}: {from} → {to}")?;
    let cause = transition.text("cause");
    writeln!(out, "    because {cause}")?;
    if let Some((name, description)) = flows::cause_description(flow, cause) {
        writeln!(out, "    {name}: {description}")?;
    }
    let answers: Vec<String> = replayed.guards.iter().map(|(g, yes)| answer(g, *yes)).collect();
    if !answers.is_empty() {
        writeln!(out, "    guards: {}", answers.join(", "))?;
    }
    let true_guards = replayed.guards.iter().filter(|(_, yes)| *yes);
    for (guard, _) in true_guards {
        let description = flows::description(flow, guard).unwrap_or_default();
        writeln!(out, "    {guard}: {description}")?;
    }
    match &replayed.outcome {
        Outcome::Same | Outcome::Began => {}
        Outcome::Unknown(why) => writeln!(out, "    not replayed: {why}")?,
        Outcome::Otherwise(what) => writeln!(out, "    CURRENT CODE DIFFERS: {what}")?,
    }
    if replayed.other_chart {
        writeln!(out, "    the chart has changed since this was recorded")?;
    }
    Ok(())
}

fn answer(guard: &str, yes: bool) -> String {
    format!("{guard} {}", if yes { "yes" } else { "no" })
}

fn write_decision(out: &mut impl Write, decision: &Value) -> io::Result<()> {
    let text = |value: &Value, key: &str| value[key].as_str().unwrap_or("no member").to_owned();
    let (at, winner, reason) =
        (text(decision, "at"), text(decision, "winner"), text(decision, "reason"));
    writeln!(
        out,
        "-- {at} arbiter decision: {winner} leads (epoch {}): {reason}",
        decision["epoch"]
    )?;
    for verdict in decision["verdicts"].as_array().into_iter().flatten() {
        let [member, outcome, rule, inputs] =
            ["member", "outcome", "rule", "inputs"].map(|key| text(verdict, key));
        writeln!(out, "       {member}: {outcome}, {rule} ({inputs})")?;
    }
    Ok(())
}

fn print_divergence(one: &History, two: &History) -> i32 {
    let Some(index) = one.first_difference(two) else {
        line(&format!("the recordings are identical: {} transitions", one.transitions.len()));
        return 0;
    };
    line(&format!("the first {index} transitions are identical; then:"));
    for (name, history) in [("first", one), ("second", two)] {
        match history.transitions.get(index) {
            None => line(&format!("{name}: end of recording")),
            Some(t) => {
                let (from, to, cause) = (t.text("from"), t.text("to"), t.text("cause"));
                let at = format!("{} {} {}", t.at, t.node, t.flow);
                line(&format!("{name}: {at}: {from} → {to}, because {cause}"));
            }
        }
    }
    1
}

//! `surus replay`: prints the timeline of dumps, and replays each transition with the current code.
//! It can run on any machine.
mod period;

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use serde_json::Value;

use crate::ctl::input::{read_answer, read_json};
use crate::ctl::render::table::line;
use crate::ctl::render::terminal::printable;
use surus_pure::dump::timeline::{Entry, Timeline};
use surus_pure::dump::{dumps_in, problems};
use surus_pure::flow::any as flows;
use surus_pure::input::RECORDING_BYTES_MAX;
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::replay::history::{History, Transition, parse_json};
use surus_pure::replay::{Outcome, Replay};
use surus_pure::web_view::{Recording, recorded_members};

/// `surus replay …`
#[derive(Args, Debug)]
pub struct ReplayArgs {
    /// Dumps of one cluster (from `surus dump -f json`, with or without --all), or the history of a
    /// simulation run
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Explain each transition, and wait for Enter after it
    #[arg(long)]
    step: bool,
    /// Start at this time in UTC, such as 18:30, or this long before the last entry, such as 10min.
    /// In a simulation run, a duration counts from the start
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Stop at this time, or after this transition number
    #[arg(long, value_name = "TIME|SEQ")]
    until: Option<String>,
    /// Show where another recording diverges from this one
    #[arg(long, value_name = "OTHER", conflicts_with_all = ["step", "since", "until"])]
    diff: Option<PathBuf>,
    /// Show only this node's transitions and log lines, and the cluster's events
    #[arg(long)]
    node: Option<String>,
    /// Show only this flow's transitions with their explanations, and the cluster's events
    #[arg(long)]
    flow: Option<String>,
}

impl ReplayArgs {
    /// Returns the transition number of `--until`, unless that option is a time.
    fn last_transition(&self) -> Option<usize> {
        self.until.as_ref()?.parse().ok()
    }
}

/// Runs `surus replay` and returns the exit code: 0 on success, 1 if the current code decides
/// differently or the recordings differ, and 2 if a file cannot be read.
pub fn run(args: &ReplayArgs) -> i32 {
    let mut recording = Ok(Recording::default());
    let done = read(args, &args.files, |file| add_to(&mut recording, file));
    let done = done.and_then(|one| match &args.diff {
        Some(other) => {
            let other = read(args, std::slice::from_ref(other), |_| ())?;
            Ok(print_divergence(&one.history, &other.history))
        }
        None => {
            let code = show(&one, selected(&one, args)?, args).unwrap_or(0);
            if args.until.is_none() {
                show_members(recording, args).ok();
            }
            Ok(code)
        }
    });
    done.unwrap_or_else(|error| {
        eprintln!("{}", printable(&error.to_string()));
        2
    })
}

/// Adds a file to the recording, or replaces the recording with the error. The timeline of such a
/// file may still be readable.
fn add_to(recording: &mut Result<Recording, Problem>, mut file: Value) {
    if let Ok(so_far) = recording
        && let Err(problem) = so_far.add_states(&mut file)
    {
        *recording = Err(problem);
    }
}

/// Reads the files, and passes each file of dumps to `on_file`. A file may be a pipe.
fn read(
    args: &ReplayArgs,
    files: &[PathBuf],
    mut on_file: impl FnMut(Value),
) -> Result<Timeline, Problem> {
    let (mut timeline, mut scope) = (Timeline::default(), None);
    for path in files {
        let file = parse_json(&read_json(path, RECORDING_BYTES_MAX)?).context(path.display())?;
        let own = dumps_in(&file).first().map(|dump| dump["config"]["scope"].clone());
        if *scope.get_or_insert(own.clone()) != own {
            return Err(problem!(
                "{} and the first file are of different clusters",
                path.display()
            ));
        }
        timeline.add(&file).context(path.display())?;
        if file.get("surus_history").is_none() {
            on_file(file);
        }
    }
    let wanted = |filter: &Option<String>, text: &str| filter.as_ref().is_none_or(|f| f == text);
    let transitions = &mut timeline.history.transitions;
    transitions.retain(|t| wanted(&args.node, &t.node) && wanted(&args.flow, &t.flow));
    let is_empty = transitions.is_empty();
    let entries = timeline.entries();
    // A witness has no transitions, but a log.
    let is_of_node = |entry: &Entry| entry.members.iter().any(|name| wanted(&args.node, name));
    let names = Vec::from_iter(files.iter().map(|path| path.display().to_string())).join(", ");
    match (&args.node, &args.flow) {
        (None, None) if entries.is_empty() => Err(problem!("{names}: there are no transitions")),
        (None, None) => Ok(timeline),
        (_, None) if entries.iter().any(is_of_node) => Ok(timeline),
        _ if is_empty => Err(problem!("{names}: no transitions match the given node or flow")),
        _ => Ok(timeline),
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

/// Returns the entries that the options select.
fn selected(timeline: &Timeline, args: &ReplayArgs) -> Result<Vec<Entry>, Problem> {
    let mut entries = timeline.entries();
    let until = args.until.as_deref().filter(|_| args.last_transition().is_none());
    period::retain(&mut entries, args.since.as_deref(), until)?;
    entries.retain(|entry| {
        let is_of_node = args.node.as_ref().is_none_or(|node| entry.members.contains(node));
        entry.transition.is_some() || entry.members.is_empty() || is_of_node && args.flow.is_none()
    });
    Ok(entries)
}

/// Prints the entries of the timeline. A closed pipe ends the listing.
fn show(timeline: &Timeline, entries: Vec<Entry>, args: &ReplayArgs) -> io::Result<i32> {
    let (mut out, history) = (Printable(io::stdout().lock()), &timeline.history);
    let (mut count, mut mismatches) = (0, 0);
    writeln!(out, "{}Timeline", problems::text(&entries))?;
    for entry in entries {
        let Some(index) = entry.transition else {
            writeln!(out, "-- {entry}")?;
            continue;
        };
        if args.last_transition().is_some_and(|last| index >= last) {
            break;
        }
        if args.step && count > 0 {
            out.flush()?;
            read_answer();
        }
        count += 1;
        let replayed = history.replay(index);
        let differs = matches!(replayed.outcome, Outcome::Otherwise(_));
        mismatches += i32::from(differs);
        writeln!(out, "#{} {entry}", index + 1)?;
        if differs || args.step || args.flow.is_some() {
            write_replay(&mut out, &history.transitions[index], &replayed)?;
        }
    }
    for gap in timeline.gaps() {
        writeln!(out, "incomplete: {gap}")?;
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

/// Prints the state and the diagnosis of each member at the time of the dump.
fn show_members(recording: Result<Recording, Problem>, args: &ReplayArgs) -> io::Result<()> {
    let mut out = Printable(io::stdout().lock());
    let mut members = match recording.and_then(|recording| recorded_members(&recording)) {
        Ok(members) => members,
        Err(problem) => return writeln!(out, "\nThe members' states are unknown: {problem}"),
    };
    members.retain(|name, _| args.node.as_ref().is_none_or(|node| node == name));
    if members.is_empty() {
        return Ok(());
    }
    write!(out, "\nMembers at the time of the dump\n{}", members.into_values().collect::<String>())
}

/// Explains the cause and the guards of a transition, and compares it with its replay.
fn write_replay(
    out: &mut impl Write,
    transition: &Transition,
    replayed: &Replay,
) -> io::Result<()> {
    let (flow, cause) = (&transition.flow, transition.text("cause"));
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

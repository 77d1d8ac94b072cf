//! `surus chart`: lists, validates, draws and steps through statecharts, either built in or read
//! from a file.
//!
//! The command lets operators and reviewers inspect a flow without running it. It needs neither a
//! daemon nor a configuration file.
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, Subcommand, ValueEnum};

use crate::ctl::input::{read_answer, read_json};
use crate::ctl::render::escape::one_line;
use surus_pure::chart::step::{self, Crossing, Interpreter, Walk};
use surus_pure::chart::{Chart, Fault, Text, Trigger, draw};
pub use surus_pure::flow::BUILT_IN;
use surus_pure::input::RECORDING_BYTES_MAX;
use surus_pure::replay::history::History;

/// Maximum size of a chart file.
const CHART_BYTES_MAX: u64 = 1 << 20;

/// `surus chart …`
#[derive(Debug, Subcommand)]
pub enum ChartCommand {
    /// List the built-in statecharts
    List,
    /// Validate charts and report their errors (all built-in charts if no FILES are given)
    Check {
        /// Chart files, or names of built-in charts
        files: Vec<String>,
    },
    /// Draws a chart as a Mermaid state diagram. The command line uses `DrawWith` instead.
    #[command(skip)]
    Draw {
        /// A chart file, or the name of a built-in chart
        name_or_file: String,
    },
    /// Draw a chart as a Mermaid state diagram or an SVG image
    #[command(name = "draw")]
    DrawWith(DrawArgs),
    /// Step through a chart manually and show the states exited and entered
    Step {
        /// A chart file, or the name of a built-in chart
        name_or_file: String,
        /// Event names, `done`, `error` or `after:DELAY`, in order
        events: Vec<String>,
        /// Result of a guard; if omitted, you are prompted for it when running in a terminal
        #[arg(short, long = "guard", value_name = "NAME=yes|no")]
        guards: Vec<String>,
    },
}

/// `surus chart draw …`
#[derive(Args, Debug, Default)]
pub struct DrawArgs {
    /// A chart file, or the name of a built-in chart
    name_or_file: String,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Highlight the last state that this dump or simulation history records (SVG only)
    #[arg(long, value_name = "FILE")]
    dump: Option<PathBuf>,
    /// The node whose state is highlighted, if the dump contains several nodes
    #[arg(long, requires = "dump")]
    node: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Format {
    #[default]
    Mermaid,
    Svg,
}

/// Runs the command and prints to standard output.
///
/// # Errors
/// Returns a message for the operator if the chart does not exist or is invalid, an event is
/// unknown, or a guard has no value.
pub fn run(command: ChartCommand) -> Result<()> {
    let out = &mut io::stdout().lock();
    match command {
        ChartCommand::List => list(out),
        ChartCommand::Check { files } => check(out, &files),
        ChartCommand::Draw { name_or_file } => {
            draw(out, &DrawArgs { name_or_file, ..DrawArgs::default() })
        }
        ChartCommand::DrawWith(args) => draw(out, &args),
        ChartCommand::Step { name_or_file, events, guards } => {
            let chart = open(&name_or_file)?;
            let answers = answers(&chart, &guards)?;
            let ask = |guard: &str| if io::stdin().is_terminal() { ask(guard) } else { None };
            walk(&chart, &events, answers, ask, |line| Ok(writeln!(out, "{line}")?))
        }
    }
}

fn list(out: &mut impl Write) -> Result<()> {
    for (name, json) in BUILT_IN {
        let chart = parse(name, json)?;
        writeln!(out, "{name}: {} states. {}", chart.states.len(), chart.description)?;
    }
    Ok(())
}

fn check(out: &mut impl Write, files: &[String]) -> Result<()> {
    let all: Vec<String> = BUILT_IN.iter().map(|(name, _)| (*name).to_owned()).collect();
    let files = if files.is_empty() { &all } else { files };
    let mut invalid = 0;
    for file in files {
        match Chart::parse(&read(file)?) {
            Ok(chart) => {
                let (states, edges) = (chart.states.len(), chart.edges.len());
                writeln!(out, "{file}: valid, {states} states and {edges} transitions")?;
            }
            Err(faults) => {
                invalid += 1;
                write!(out, "{}", format_errors(file, &faults))?;
            }
        }
    }
    if invalid > 0 {
        bail!("{invalid} of {} charts are invalid", files.len());
    }
    Ok(())
}

fn draw(out: &mut impl Write, args: &DrawArgs) -> Result<()> {
    let chart = open(&args.name_or_file)?;
    let diagram = match (args.format, &args.dump) {
        (Format::Mermaid, None) => draw::mermaid(&chart),
        (Format::Mermaid, Some(_)) => bail!("--dump requires --format svg"),
        (Format::Svg, dump) => {
            let current = dump.as_ref().map(|file| last_state(&chart, file, args.node.as_deref()));
            draw::svg(&chart, current.transpose()?).map_err(|fault| {
                anyhow!("could not draw `{}`: {fault}; use --format mermaid", chart.id)
            })?
        }
    };
    write!(out, "{diagram}").context("could not write the diagram")
}

/// Returns the state of the chart that a node entered last, according to a dump or a history.
fn last_state(chart: &Chart, file: &Path, node: Option<&str>) -> Result<usize> {
    let (flow, shown) = (&chart.id, file.display());
    let text = read_json(file, RECORDING_BYTES_MAX)?;
    let mut transitions = History::parse(&text).with_context(|| shown.to_string())?.transitions;
    transitions.retain(|t| t.flow == *flow && node.is_none_or(|node| t.node == node));
    let Some(last) = transitions.last() else {
        let node = node.map(|node| format!(" on `{node}`")).unwrap_or_default();
        bail!("{shown} contains no transition of the flow `{flow}`{node}");
    };
    let nodes = Vec::from_iter(BTreeSet::from_iter(transitions.iter().map(|t| t.node.as_str())));
    if nodes.len() > 1 {
        bail!("{shown} contains several nodes; select one of {} with --node", nodes.join(", "));
    }
    let state = last.text("to");
    chart.state(state).with_context(|| {
        format!("the chart has no state `{state}`; use the version of Surus that wrote {shown}")
    })
}

/// Returns the JSON text of a built-in chart or of a chart file.
fn read(name_or_file: &str) -> Result<String> {
    if let Some((_, json)) = BUILT_IN.iter().find(|(name, _)| *name == name_or_file) {
        return Ok((*json).to_owned());
    }
    read_json(Path::new(name_or_file), CHART_BYTES_MAX).with_context(|| {
        format!("could not read `{name_or_file}` (`surus chart list` shows the built-in charts)")
    })
}

fn open(name_or_file: &str) -> Result<Chart> {
    parse(name_or_file, &read(name_or_file)?)
}

fn parse(name: &str, json: &str) -> Result<Chart> {
    Chart::parse(json).map_err(|faults| {
        anyhow!("the chart is invalid:\n{}", format_errors(name, &faults).trim_end())
    })
}

fn format_errors(file: &str, faults: &[Fault]) -> String {
    faults.iter().map(|fault| one_line(&format!("{file}: {fault}")) + "\n").collect()
}

/// Parses `name=yes` and `name=no` arguments and checks the names against the chart's guards.
fn answers(chart: &Chart, guards: &[String]) -> Result<BTreeMap<String, bool>> {
    let mut answers = BTreeMap::new();
    for given in guards {
        let (name, answer) = given.split_once('=').unwrap_or((given, ""));
        let answer = match answer {
            "yes" => true,
            "no" => false,
            _ => bail!("`{given}` is not a valid guard value; use {name}=yes or {name}=no"),
        };
        index_of(&chart.guards, "guard", name)?;
        if answers.insert(name.to_owned(), answer) == Some(!answer) {
            bail!("the guard `{name}` is given as both yes and no; specify only one");
        }
    }
    Ok(answers)
}

/// Returns the index of a name in its table, or an error that suggests the most similar name.
fn index_of(names: &[Text], kind: &str, name: &str) -> Result<usize> {
    names.iter().position(|known| known == name).ok_or_else(|| {
        let near = |known: &&Text| (1000.0 * strsim::jaro_winkler(known, name)) as u32;
        let hint = names.iter().max_by_key(near);
        let hint =
            hint.map_or("none are defined".to_owned(), |near| format!("did you mean `{near}`?"));
        anyhow!("the chart has no {kind} `{name}`: {hint}")
    })
}

fn trigger(chart: &Chart, event: &str) -> Result<Trigger> {
    match event {
        "done" => Ok(Trigger::Done),
        "error" => Ok(Trigger::Error),
        _ => match event.strip_prefix("after:") {
            Some(delay) => index_of(&chart.delays, "delay", delay).map(Trigger::After),
            None => index_of(&chart.events, "event", event).map(Trigger::Event),
        },
    }
}

fn ask(guard: &str) -> Option<bool> {
    eprint!("{guard}? [yes/no] ");
    Some(read_answer()?.starts_with(['y', 'Y']))
}

/// Steps through the chart from its initial state and passes each line of the trace to `emit`.
///
/// # Errors
/// Returns an error for an unknown event, or for a guard whose value neither `answers` nor `ask`
/// provides.
pub fn walk(
    chart: &Chart,
    events: &[String],
    answers: BTreeMap<String, bool>,
    ask: impl FnMut(&str) -> Option<bool>,
    mut emit: impl FnMut(&str) -> Result<()>,
) -> Result<()> {
    let triggers = events.iter().map(|event| trigger(chart, event)).collect::<Result<Vec<_>>>()?;
    let mut operator = Operator { chart, answers, ask, unanswered: None, actions: vec![] };
    let first = step::enter(chart, &mut operator);
    operator.check_all_answered()?;
    emit("start")?;
    trace(chart, &first, &operator.take_actions(), &mut emit)?;
    let mut state = first.state;
    for (event, trigger) in events.iter().zip(triggers) {
        let walk = step::step(chart, state, trigger, &mut operator);
        operator.check_all_answered()?;
        emit(event)?;
        let actions = operator.take_actions();
        match walk {
            Some(walk) => {
                trace(chart, &walk, &actions, &mut emit)?;
                state = walk.state;
            }
            None => emit(&format!("  ignored: {}", no_transition_reason(chart, state, trigger)))?,
        }
    }
    Ok(())
}

fn trace(
    chart: &Chart,
    walk: &Walk,
    actions: &[String],
    emit: &mut impl FnMut(&str) -> Result<()>,
) -> Result<()> {
    for crossing in &walk.trace {
        emit(&match crossing {
            Crossing::Left(state) => format!("  left {}", chart.states[*state].name),
            Crossing::Entered(state) => format!("  entered {}", chart.states[*state].name),
        })?;
    }
    if !actions.is_empty() {
        emit(&format!("  actions: {}", actions.join(", ")))?;
    }
    let row = &chart.states[walk.state];
    let status = match row.activity {
        _ if row.is_final => "final state".to_owned(),
        Some(activity) => format!("working: {}", chart.activities[activity]),
        None => "resting".to_owned(),
    };
    emit(&format!("  in {}, {status}", row.name))
}

fn no_transition_reason(chart: &Chart, state: usize, trigger: Trigger) -> String {
    let row = &chart.states[state];
    if row.is_final {
        return format!("{} is a final state", row.name);
    }
    let known =
        chart.ancestry(state).any(|at| chart.edges_of(at).any(|edge| edge.trigger == trigger));
    let why = if known { "no guard allows it" } else { "no transition handles this event" };
    format!("in {}, {why}", row.name)
}

/// Takes guard values from the command line, and prompts on the terminal for the missing ones.
struct Operator<'a, A> {
    chart: &'a Chart,
    answers: BTreeMap<String, bool>,
    ask: A,
    unanswered: Option<String>,
    actions: Vec<String>,
}

impl<A> Operator<'_, A> {
    fn check_all_answered(&self) -> Result<()> {
        match &self.unanswered {
            Some(guard) => {
                bail!("the guard `{guard}` has no value; add --guard {guard}=yes or =no")
            }
            None => Ok(()),
        }
    }

    fn take_actions(&mut self) -> Vec<String> {
        std::mem::take(&mut self.actions)
    }
}

impl<A: FnMut(&str) -> Option<bool>> Interpreter for Operator<'_, A> {
    fn allows(&mut self, guard: usize) -> bool {
        let name = self.chart.guards[guard].as_ref();
        if let Some(&answer) = self.answers.get(name) {
            return answer;
        }
        let answer = (self.ask)(name);
        if answer.is_none() && self.unanswered.is_none() {
            self.unanswered = Some(name.to_owned());
        }
        answer.unwrap_or(false)
    }

    fn apply(&mut self, action: usize) {
        self.actions.push(self.chart.actions[action].to_string());
    }
}

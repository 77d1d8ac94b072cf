//! Renders `docs/reference/cli.md` from the command tree.
use clap::{Arg, Command};

use super::examples;
use super::help::{self, Group};

const INTRODUCTION: &str = include_str!("reference.md");
const COLUMNS_MAX: usize = 120;
/// Arguments that the introduction describes once for all commands.
const COMMON: [&str; 6] = ["help", "version", "config_file", "dcs_url", "insecure", "strict"];

pub(super) fn markdown() -> String {
    let mut surus = help::command().disable_help_subcommand(true);
    surus.build();
    let mut blocks = vec![INTRODUCTION.trim_end().to_owned()];
    for group in Group::ALL {
        blocks.push(format!("## {}", group.title()));
        for top in surus.get_subcommands().filter(|command| Group::of(command) == group) {
            for (name, command) in help::walk(top, top.get_name()) {
                // A command that requires a subcommand is described by its subcommands.
                if !command.is_subcommand_required_set() {
                    blocks.extend(section(&name, command, group));
                }
            }
        }
    }
    blocks.join("\n\n") + "\n"
}

fn section(name: &str, command: &Command, group: Group) -> Vec<String> {
    let is_own = |arg: &&Arg| !arg.is_hide_set() && !COMMON.contains(&arg.get_id().as_str());
    let (positional, options): (Vec<&Arg>, Vec<&Arg>) =
        command.get_arguments().filter(is_own).partition(|arg| arg.is_positional());
    let in_synopsis = positional.iter().chain(options.iter().filter(|arg| is_standard(arg)));
    let synopsis: String = in_synopsis.map(|arg| format!(" {}", usage(arg))).collect();
    let about = sentence(&command.get_about().map(ToString::to_string).unwrap_or_default());
    let mut blocks = vec![
        format!("### {name}"),
        match synopsis.trim() {
            "" => wrap(&about, ""),
            synopsis => wrap(&format!("{about} Arguments: `{synopsis}`."), ""),
        },
        format!("```sh\n{}\n```", example_lines(examples::of(&format!("surus {name}")))),
    ];
    let listed = positional.iter().chain(&options).filter(|arg| !is_standard(arg));
    let items: Vec<String> = listed.map(|arg| wrap(&item(arg), "  ")).collect();
    // The introduction refers developers to `--help`.
    if !items.is_empty() && group != Group::Developer {
        blocks.push(items.join("\n"));
    }
    blocks
}

/// Returns true for the arguments that the introduction describes but only some commands have.
fn is_standard(arg: &Arg) -> bool {
    match arg.get_id().as_str() {
        "cluster" | "clusters" => !arg.is_required_set(),
        "config_path" => true,
        "format" => arg.get_short() == Some('f'),
        _ => false,
    }
}

/// Moves each comment to the end of its command where both fit on one line.
fn example_lines(text: &str) -> String {
    let examples = text.strip_prefix("# ").unwrap_or(text).split("\n# ");
    let lines = examples.filter_map(|example| {
        let (comment, command) = example.split_once('\n')?;
        let line = format!("{command:<56}  # {comment}");
        let fits = line.len() <= COLUMNS_MAX && !command.contains('\n');
        Some(if fits { line } else { format!("# {comment}\n{command}") })
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns the argument as it appears in a synopsis.
fn usage(arg: &Arg) -> String {
    if let Some(short) = arg.get_short() {
        return format!("[-{short} {}]", value(arg));
    }
    let repeats = arg.get_num_args().is_some_and(|range| range.max_values() > 1);
    let text = format!("{}{}", value(arg), if repeats { "..." } else { "" });
    if arg.is_required_set() { text } else { format!("[{text}]") }
}

/// Returns the possible values of an argument if they are few, and otherwise its placeholder.
fn value(arg: &Arg) -> String {
    let choices = arg.get_possible_values();
    let visible = choices.iter().filter(|choice| !choice.is_hide_set());
    let choices: Vec<&str> = visible.map(|choice| choice.get_name()).collect();
    if (1..=6).contains(&choices.len()) {
        return choices.join("|");
    }
    arg.get_value_names().unwrap_or_default().join(" ")
}

fn item(arg: &Arg) -> String {
    let takes_value = arg.get_action().takes_values();
    let longs = arg.get_long_and_visible_aliases().unwrap_or_default();
    let short = arg.get_short().map(|short| format!("-{short}"));
    let names: Vec<String> =
        short.into_iter().chain(longs.iter().map(|long| format!("--{long}"))).collect();
    let spelling =
        format!("{} {}", names.join(", "), if takes_value { value(arg) } else { "".into() });
    let mut text = sentence(&arg.get_help().map(ToString::to_string).unwrap_or_default());
    if let Some(default) = arg.get_default_values().first().filter(|_| takes_value) {
        text += &format!(" Default: `{}`.", default.to_string_lossy().escape_debug());
    }
    if arg.is_required_set() && !arg.is_positional() {
        text += " Required.";
    }
    format!("- `{}`: {text}", spelling.trim())
}

fn sentence(text: &str) -> String {
    let end = if text.ends_with(['.', '…', ']']) { "" } else { "." };
    format!("{text}{end}")
}

/// Breaks text into lines at spaces outside code spans. Continuation lines start with `indent`.
fn wrap(text: &str, indent: &str) -> String {
    let mut in_code = false;
    let mut words = text.split(|c| {
        in_code ^= c == '`';
        c == ' ' && !in_code
    });
    let mut lines = Vec::new();
    let mut line = words.next().unwrap_or_default().to_owned();
    for word in words {
        if line.chars().count() + 1 + word.chars().count() > COLUMNS_MAX {
            lines.push(std::mem::replace(&mut line, format!("{indent}{word}")));
        } else {
            line = format!("{line} {word}");
        }
    }
    lines.push(line);
    lines.join("\n")
}

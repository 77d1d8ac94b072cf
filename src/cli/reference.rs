//! Renders `docs/reference/cli.md` from the command tree. The options are left to `--help`.
use clap::{Arg, Command};

use super::help::{self, Group};

const INTRODUCTION: &str = include_str!("reference.md");
const COLUMNS_MAX: usize = 120;

pub(super) fn markdown() -> String {
    let mut surus = help::command().disable_help_subcommand(true);
    surus.build();
    let mut blocks = vec![INTRODUCTION.trim_end().to_owned()];
    for group in Group::ALL {
        let mut items = Vec::new();
        for top in surus.get_subcommands().filter(|command| Group::of(command) == group) {
            for (name, command) in help::walk(top, top.get_name()) {
                // A command that requires a subcommand is described by its subcommands.
                if !command.is_subcommand_required_set() {
                    items.push(wrap(&item(&name, command), "  "));
                }
            }
        }
        blocks.push(format!("## {}", group.title()));
        blocks.push(items.join("\n"));
    }
    blocks.join("\n\n") + "\n"
}

/// Returns a list item with the command's name, its positional arguments and its purpose.
fn item(name: &str, command: &Command) -> String {
    let mut synopsis = vec![name.to_owned()];
    synopsis.extend(command.get_positionals().filter(|arg| !arg.is_hide_set()).map(usage));
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    format!("- `{}`: {}.", synopsis.join(" "), about.trim_end_matches('.'))
}

/// Returns a positional argument as it appears in a synopsis.
fn usage(arg: &Arg) -> String {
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

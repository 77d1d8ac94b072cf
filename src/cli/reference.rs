//! Renders `docs/reference/cli.md` from the command tree. Arguments are left to `--help`.
use clap::Command;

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
            // `ctl` has the everyday commands, so each of its subcommands gets an item.
            if top.get_name() == "ctl" {
                items.extend(visible_subcommands(top).map(|command| item("ctl ", command)));
            } else {
                items.push(item("", top));
            }
        }
        blocks.push(format!("## {}", group.title()));
        blocks.push(items.join("\n"));
    }
    blocks.join("\n\n") + "\n"
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|child| !child.is_hide_set())
}

/// Returns a list item with the command's name, its purpose and the names of its subcommands.
fn item(prefix: &str, command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let mut text = format!("- `{prefix}{}`: {}.", command.get_name(), about.trim_end_matches('.'));
    let names: Vec<String> =
        visible_subcommands(command).map(|child| format!("`{}`", child.get_name())).collect();
    if !names.is_empty() {
        text += &format!(" Subcommands: {}.", names.join(", "));
    }
    wrap(&text, "  ")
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

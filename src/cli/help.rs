//! Builds the command tree with its examples, and groups the commands in the top-level help.
use clap::builder::Styles;
use clap::{Command, CommandFactory};

use super::args::Arguments;
use super::examples;
use crate::ctl;
use crate::tools::barman::BarmanArgs;

/// A group of top-level commands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Group {
    Operator,
    Hook,
    Developer,
}

impl Group {
    pub(super) const ALL: [Group; 3] = [Group::Operator, Group::Hook, Group::Developer];

    pub(super) fn of(command: &Command) -> Group {
        match command.get_name() {
            "pgbackrest" | "wale-restore" | "barman" => Group::Hook,
            "chart" | "sim" | "generate" => Group::Developer,
            _ => Group::Operator,
        }
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Group::Operator => "Commands",
            Group::Hook => "Backup jobs, replica methods and callbacks",
            Group::Developer => "Developer tools",
        }
    }
}

/// Returns the complete command tree of `surus`.
pub(super) fn command() -> Command {
    let command = with_examples(Arguments::command(), "surus", "surus ctl");
    let groups = Group::ALL.map(|group| command_list(&command, group)).concat();
    let options = heading("Options");
    command.override_usage("surus [-c FILE] <COMMAND>").help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{groups}{options}\n{{options}}{{after-help}}"
    ))
}

/// Returns the command tree of `surus ctl` for a program that is installed as `called_as`.
pub(super) fn ctl_command(called_as: &str) -> Command {
    with_examples(ctl::Arguments::command(), "surus ctl", called_as)
}

pub(super) fn barman_command() -> Command {
    with_examples(BarmanArgs::command(), "surus barman", "surus ctl")
}

/// Returns `command` and all visible commands below it, each with its full name, parents first.
pub(super) fn walk<'a>(command: &'a Command, name: &str) -> Vec<(String, &'a Command)> {
    let children = command.get_subcommands().filter(|child| !child.is_hide_set());
    let below = children.flat_map(|child| walk(child, &format!("{name} {}", child.get_name())));
    std::iter::once((name.to_owned(), command)).chain(below).collect()
}

/// Adds the examples to the command `name` and to all commands below it. The examples spell
/// `surus ctl` as `ctl_name`.
fn with_examples(command: Command, name: &str, ctl_name: &str) -> Command {
    let text = examples::of(name).replace("surus ctl", ctl_name).replace('\n', "\n  ");
    command.after_help(format!("{}\n  {text}", heading("Examples"))).mut_subcommands(|child| {
        let name = format!("{name} {}", child.get_name());
        with_examples(child, &name, ctl_name)
    })
}

/// Renders one group of commands. clap has only one list of subcommands, so each group is rendered
/// as the list of a temporary command.
fn command_list(parent: &Command, group: Group) -> String {
    let members = parent.get_subcommands().filter(|command| Group::of(command) == group);
    let list = Command::new("surus").disable_help_subcommand(true).subcommands(members.cloned());
    let list = list.help_template("{subcommands}").render_help();
    format!("{}\n{}\n", heading(group.title()), list.ansi())
}

fn heading(title: &str) -> String {
    let style = *Styles::default().get_header();
    format!("{style}{title}:{style:#}")
}

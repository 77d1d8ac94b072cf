//! The command line of `surus`: parsing, help, and the documents that are generated from it.
mod args;
mod examples;
mod generate;
mod help;
mod reference;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::iter;

use clap::FromArgMatches;
use clap::error::{ContextKind, ContextValue};

use self::args::{Arguments, Bootstrap, Task};
use crate::ctl::command::bootstrap::{self, BootstrapCommand};
use crate::ctl::command::{chart, dump, reload, replay, validate, view};
use crate::ctl::{self, Outcome};
use crate::demo;
use crate::tools::snapshot::{self, SnapshotCommand};
use crate::tools::{barman, from_patroni, init, kubernetes, pgbackrest, quorum_loss, rejoin, wale};

/// Runs `surus` with the arguments that follow the program name, and returns the exit code.
pub fn run(args: Vec<OsString>) -> i32 {
    // `barman` ignores unknown options and uses different exit codes for invalid usage.
    if args.first().is_some_and(|command| command == "barman") {
        return run_barman(&args[1..]);
    }
    ctl::input::with_argument_hint(args, |args| match parse(args) {
        Ok(task) => perform(task).unwrap_or_else(|stop| ctl::exit_code(Err(stop))),
        Err(error) => ctl::print_usage(&error),
    })
}

/// Runs `surus ctl` under the program name `called_as`, and returns the exit code.
pub fn run_ctl(args: Vec<OsString>, called_as: &str) -> i32 {
    ctl::run(help::ctl_command(called_as), args, called_as)
}

/// Runs `surus barman` with the arguments that follow `barman`, and returns the exit code.
pub fn run_barman(args: &[OsString]) -> i32 {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    barman::run(help::barman_command(), &args)
}

/// Returns true if the arguments select `surus run`.
pub fn starts_daemon(args: &[OsString]) -> bool {
    args.get(command_position(args)).is_some_and(|command| command == "run")
}

/// Returns the position of the first argument after any leading `-c` options.
fn command_position(args: &[OsString]) -> usize {
    let mut position = 0;
    while let Some(arg) = args.get(position) {
        position += match arg.as_encoded_bytes() {
            b"-c" | b"--config-file" => 2,
            arg if arg.starts_with(b"-c") || arg.starts_with(b"--config-file=") => 1,
            _ => break,
        };
    }
    position
}

fn parse(mut args: Vec<OsString>) -> Result<Task, clap::Error> {
    // Move a leading `-c FILE` behind the command. A global option would also be accepted, and
    // listed in the help, by the commands that read no configuration.
    let position = command_position(&args);
    if let Some(leading) = args.get_mut(..=position) {
        leading.rotate_right(1);
    }
    let first = args.first().map(|it| it.to_string_lossy().into_owned()).unwrap_or_default();
    let matches = ctl::matches(help::command(), iter::once("surus".into()).chain(args))
        .map_err(|error| suggest_ctl(error, &first))?;
    let task = Arguments::from_arg_matches(&matches)?.task;
    match &task {
        Task::Ctl(arguments) => arguments.check()?,
        Task::Doctor(alone) => alone.check()?,
        _ => {}
    }
    Ok(task)
}

/// Suggests `ctl NAME` if only `surus ctl` has the command `name`.
fn suggest_ctl(mut error: clap::Error, name: &str) -> clap::Error {
    let has = |command: clap::Command| command.find_subcommand(name).is_some();
    if has(help::ctl_command("surus ctl")) && !has(help::command()) {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::String(format!("ctl {name}")));
    }
    error
}

fn perform(task: Task) -> Outcome<i32> {
    Ok(match task {
        Task::Init(args) => init::run(&args),
        Task::Run(config) => surus_host::daemon::run::run(&config.find()?),
        Task::Reload { config, pid } => reload::run(&config.find()?, pid),
        Task::Validate { config, ignore_listen_port, print } => {
            validate::run_with_summary(&config.find()?, ignore_listen_port, print)
        }
        Task::FromPatroni(args) => from_patroni::run(&args),
        Task::Ctl(arguments) => ctl::execute(&arguments, "surus ctl"),
        Task::Doctor(task) => ctl::run_doctor(task),
        Task::Dump(arguments) => ctl::exit_code(dump::perform(&arguments)),
        Task::View(args) => view::run(&args),
        Task::Bootstrap { command: Bootstrap::Plan(config), .. } => {
            bootstrap::run(&BootstrapCommand::Plan { config: config.find()? })
        }
        Task::Recover(args) => quorum_loss::run(&args),
        Task::Rejoin(args) => rejoin::run(&args),
        Task::Snapshot { option, mut command } => {
            if let SnapshotCommand::Save { config, .. } | SnapshotCommand::Restore { config, .. } =
                &mut command
            {
                *config = option.find()?;
            }
            snapshot::run(&command)
        }
        #[cfg(feature = "sim")]
        Task::WhatIf(args) => surus_sim::what_if::main(&args),
        Task::Demo(args) => demo::run(args),
        Task::Kubernetes(args) => kubernetes::run(&args),
        Task::Pgbackrest { option, job } => ctl::exit_code(pgbackrest::run(&job, &option.find()?)),
        Task::WaleRestore(args) => wale::run(&args),
        Task::Barman(args) => barman::perform(args),
        Task::Chart(command) => match chart::run(command) {
            Ok(()) => 0,
            Err(error) => {
                eprintln!("{}", ctl::render::terminal::printable(&format!("{error:#}")));
                1
            }
        },
        Task::Replay(args) => replay::run(&args),
        #[cfg(feature = "sim")]
        Task::Sim(args) => surus_sim::cli::main(&args),
        Task::Generate(what) => ctl::exit_code(generate::run(&what)),
    })
}

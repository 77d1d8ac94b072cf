//! The operator's Patroni-compatible commands: `surus ctl`, `surusctl` and `patronictl`.
//!
//! The commands use the REST API of the first member that responds. They exit with 0 on success,
//! 1 after any failure, and 2 for invalid usage. Under the name `patronictl`, a failure that the
//! command only records with `record_failure` gives 0 without `--strict`, as in Patroni.
mod args;
pub(crate) mod client;
pub mod command;
pub(crate) mod config_file;
mod failure_output;
pub(crate) mod input;
pub(crate) mod prompt;
pub(crate) mod render;
mod schedule_time;
mod select;
mod sort_order;
mod steps;
#[cfg(test)]
pub(crate) mod testing;
mod unlogged;

use std::ffi::OsString;
use std::iter;

use clap::{Command, FromArgMatches};

pub use self::args::DoctorAlone;
use self::args::Task;
pub(crate) use self::args::{Arguments, matches};
use surus_pure::problem::Problem;

/// The reason why a command ends early.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// Prints `Error: …` and exits with code 1.
    Error(String),
    /// The operator declined, or there was no terminal for the prompt.
    Aborted,
    /// All output has been printed, and the exit code is the result.
    Code(i32),
}

impl From<String> for Stop {
    fn from(text: String) -> Stop {
        Stop::Error(text)
    }
}

impl From<Problem> for Stop {
    fn from(problem: Problem) -> Stop {
        Stop::Error(problem.into())
    }
}

impl From<&str> for Stop {
    fn from(text: &str) -> Stop {
        Stop::Error(text.to_owned())
    }
}

pub(crate) type Outcome<T = ()> = Result<T, Stop>;

/// Runs one command and returns the exit code.
///
/// `args` are the arguments after the command name, and `called_as` is the command name to use in
/// messages.
///
/// `command` is the parser, to which the caller may have added help texts.
pub(crate) fn run(command: Command, args: Vec<OsString>, called_as: &str) -> i32 {
    input::with_argument_hint(args, |args| {
        let argv = iter::once(OsString::from(called_as)).chain(args);
        let parsed = matches(command.bin_name(called_as.to_owned()), argv)
            .and_then(|matches| Arguments::from_arg_matches(&matches))
            .and_then(|arguments| arguments.check().map(|()| arguments));
        parsed.map_or_else(|error| print_usage(&error), |arguments| execute(&arguments, called_as))
    })
}

/// Prints a usage error, or the help that was requested, and returns the exit code.
pub(crate) fn print_usage(error: &clap::Error) -> i32 {
    let _ = error.print();
    error.exit_code()
}

/// Runs a parsed command and returns the exit code.
pub(crate) fn execute(arguments: &Arguments, called_as: &str) -> i32 {
    let is_strict = arguments.strict || called_as != "patronictl";
    render::table::forget_failure();
    match exit_code(perform(arguments)) {
        0 if is_strict && render::table::has_failed() => 1,
        code => code,
    }
}

/// Runs `surus doctor`, which is the same as `surus ctl doctor`, and returns the exit code.
pub fn run_doctor(task: DoctorAlone) -> i32 {
    exit_code(perform(&Arguments::from(task)))
}

pub(crate) fn exit_code(outcome: Outcome) -> i32 {
    match outcome {
        Ok(()) => 0,
        Err(Stop::Code(code)) => code,
        Err(Stop::Error(text)) => {
            eprintln!("Error: {}", render::terminal::printable(&text));
            1
        }
        Err(Stop::Aborted) => {
            eprintln!("Aborted!");
            1
        }
    }
}

fn perform(arguments: &Arguments) -> Outcome {
    if let Task::Version(task) = &arguments.task
        && task.cluster.is_none()
    {
        render::table::line(&format!("patronictl version {}", surus_pure::api::PATRONI_VERSION));
        return Ok(());
    }
    if arguments.group.is_some() {
        return Err(
            "--group applies only to Citus, which Surus does not manage; omit the option".into()
        );
    }
    if let Task::Why(task) = &arguments.task
        && !task.dump.is_empty()
    {
        return command::why::from_dumps(task);
    }
    let client = client::open(&arguments.client)?;
    match &arguments.task {
        Task::List(task) => command::list::list(&client, task),
        Task::Topology(task) => command::list::topology(&client, task),
        Task::Why(task) => command::why::why(&client, task),
        Task::Wait(task) => command::wait::wait(&client, task),
        Task::Switchover(task) => command::switchover::switchover(&client, task),
        Task::Failover(task) => command::switchover::failover(&client, task),
        Task::Restart(task) if task.cancel => command::rollout::cancel(&client, task),
        Task::Restart(task) if task.rolling => command::rollout::start(&client, task),
        Task::Restart(task) => command::restart::restart(&client, task),
        Task::Reinit(task) => command::reinit::reinit(&client, task),
        Task::Reload(task) => command::restart::reload(&client, task),
        Task::Flush(task) => command::restart::flush(&client, task),
        Task::ShowConfig(task) => command::config::show(&client, task),
        Task::EditConfig(task) => command::config::edit(&client, task),
        Task::History(task) => command::show::history(&client, task),
        Task::Backups(task) => command::cutover::backups::backups(&client, task),
        Task::Events(task) => command::events::events(&client, task),
        Task::Dsn(task) => command::show::dsn(&client, task),
        Task::Version(task) => command::show::version(&client, task),
        Task::DcsGet(task) => command::show::dcs_get(&client, task),
        Task::PromoteCluster(task) => command::standby_cluster::promote(&client, task),
        Task::DemoteCluster(task) => command::standby_cluster::demote(&client, task),
        Task::ForgetPeer(task) => command::standby_cluster::forget_peer(&client, task),
        Task::RecordSortOrder(task) => sort_order::record(&client, task),
        Task::Members(task) => command::members::list::members(&client, task),
        Task::Arbiter(task) => command::members::list::arbiter(&client, task),
        Task::Token(task) => command::tokens::token(&client, task),
        Task::Restore(task) => command::cutover::restore(&client, task),
        Task::Upgrade(task) => command::upgrade::upgrade(&client, task),
        Task::Query(task) => command::query::query(&client, task),
        Task::Remove(task) => command::remove::remove(&client, task),
        Task::Doctor(task) => command::doctor::doctor(&client, task),
        Task::Pause(task) => command::pause::pause(&client, task),
        Task::Resume(task) => command::pause::resume(&client, task),
    }
}

//! Refuses command lines of which a part would have no effect.
use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command};

use super::{Doctor, Format, List, Members, Query, Task, Topology, Watch};

/// The options that say what a command does, or to whom. For all other options the last value
/// wins, so that a wrapper script can supply defaults.
const NOT_OVERRIDABLE: &str = "apply backup candidate command file host leader leader-is-down \
                               member method on pg-version replace scheduled site source \
                               timeline to to-lsn to-name to-time to-xid token with";

/// Parses the arguments, and refuses different values for an option that cannot be overridden.
pub(crate) fn matches(
    command: Command,
    argv: impl IntoIterator<Item = OsString>,
) -> Result<ArgMatches, clap::Error> {
    let mut command = keeping_repetitions(command);
    let matches = command.try_get_matches_from_mut(argv)?;
    match repeated_option(&command, &matches) {
        Some(name) => Err(error(&format!("--{name} has several different values; specify one"))),
        None => Ok(matches),
    }
}

fn is_single(option: &Arg) -> bool {
    let is_listed = |long| NOT_OVERRIDABLE.split(' ').any(|name| name == long);
    option.get_long().is_some_and(is_listed)
}

fn keeping_repetitions(command: Command) -> Command {
    let keep = |option: Arg| match option.get_action() {
        ArgAction::Set if is_single(&option) => option.action(ArgAction::Append),
        _ => option,
    };
    command.mut_args(keep).mut_subcommands(keeping_repetitions)
}

fn repeated_option<'a>(command: &'a Command, matches: &ArgMatches) -> Option<&'a str> {
    let is_repeated = |option: &&Arg| {
        let values = matches.get_raw(option.get_id().as_str()).into_iter().flatten();
        values.collect::<BTreeSet<_>>().len() > 1
    };
    let own = command.get_arguments().filter(|option| is_single(option)).find(is_repeated);
    own.and_then(Arg::get_long).or_else(|| {
        let (name, matches) = matches.subcommand()?;
        repeated_option(command.find_subcommand(name)?, matches)
    })
}

/// Refuses the combinations that clap cannot express.
pub(super) fn check(task: &Task) -> Result<(), clap::Error> {
    let is_invalid = |watch: &Watch| watch.watch.is_some_and(|it| it.is_nan() || it < 0.0);
    Err(error(match task {
        // `args_conflicts_with_subcommands` would also apply to the global options, and would take
        // `add` in `members -c FILE add` for the cluster name.
        Task::Members(Members { cluster, format, task: Some(_) })
            if cluster.is_some() || *format != Format::Pretty =>
        {
            "the subcommands of `members` take no cluster name and no --format"
        }
        Task::Flush(flush)
            if flush.words.last().is_some_and(|target| target == "switchover")
                && (flush.words.len() > 1 || flush.role.is_some()) =>
        {
            "a switchover is flushed for the whole cluster; omit the member names and --role"
        }
        Task::Doctor(doctor) => return check_doctor(doctor),
        Task::Query(query) if query.delimiter != "\t" && query.format != Format::Tsv => {
            "--delimiter applies only to --format tsv"
        }
        Task::List(List { watch, .. })
        | Task::Topology(Topology { watch, .. })
        | Task::Query(Query { watch, .. })
            if is_invalid(watch) =>
        {
            "--watch must be a positive number of seconds"
        }
        _ => return Ok(()),
    }))
}

pub(super) fn check_doctor(doctor: &Doctor) -> Result<(), clap::Error> {
    match doctor.check && (doctor.all || doctor.format != Format::Pretty) {
        true => Err(error("--check prints one line of urgent findings; omit --all and --format")),
        false => Ok(()),
    }
}

fn error(text: &str) -> clap::Error {
    clap::Error::raw(ErrorKind::ArgumentConflict, format!("{text}\n"))
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches};

    use super::*;
    use crate::ctl::args::Arguments;

    fn is_accepted(args: &str) -> bool {
        let argv = ["ctl"].into_iter().chain(args.split(' ')).map(OsString::from);
        let parsed = matches(Arguments::command(), argv);
        parsed.and_then(|it| Arguments::from_arg_matches(&it)?.check()).is_ok()
    }

    #[test]
    fn argument_without_effect_is_refused() {
        for (accepted, excess) in [
            ("switchover --candidate a --candidate a", "--candidate b"),
            ("switchover --leader a", "--primary b"),
            ("restart -r any -r replica --scheduled 1:00", "--scheduled 2:00"),
            ("query -c one", "-c two"),
            ("query -c one --delimiter ,", "--format json"),
            ("edit-config --apply a.yml", "--apply b.yml"),
            ("members replace a --with b", "--with c"),
            ("flush main switchover --force", "-r replica"),
            ("flush main a restart", "switchover"),
            ("doctor --check", "-f json"),
            ("list -w 0", "--watch=-1"),
        ] {
            assert!(is_accepted(accepted), "{accepted}");
            assert!(!is_accepted(&format!("{accepted} {excess}")), "{accepted} {excess}");
        }
    }
}

//! Tests that command lines written for patronictl are parsed correctly.
use clap::CommandFactory;

use super::*;

#[test]
fn clap_definitions_are_consistent() {
    Arguments::command().debug_assert();
}

/// Wrapper scripts put their own options before the user's options.
/// Spec: CL-12.
#[test]
fn repeated_option_uses_last_value() {
    let args =
        "patronictl -c a.yml -k -c b.yml -k restart acme pg1 pg2 --force --force -r any -r replica";
    let parsed = Arguments::try_parse_from(args.split(' ')).expect("no conflict");
    assert_eq!(parsed.client.config_file, Some(PathBuf::from("b.yml")));
    let Task::Restart(restart) = parsed.task else { panic!("{args}") };
    assert_eq!(restart.chosen.role, Some(RoleChoice::Replica));
    assert_eq!(restart.chosen.members, ["pg1", "pg2"]);
    let args = "patronictl edit-config -s ttl=30 -s loop_wait=5 -p a=1 -p b=2";
    let edit = Arguments::try_parse_from(args.split(' ')).expect("lists").task;
    assert!(matches!(edit, Task::EditConfig(e) if (e.set.len(), e.pg.len()) == (2, 2)));
}

/// A command copied from the documentation in an emergency must not fail with a usage error.
#[test]
fn documented_commands_parse() {
    let repo_root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut parsed_count = 0;
    let pages = [
        "README.md",
        "docs/configuration.md",
        "docs/from-patroni.md",
        "docs/operations.md",
        "docs/replication.md",
        "docs/security.md",
    ];
    for page in pages {
        let text = std::fs::read_to_string(repo_root.join(page)).expect("the page exists");
        for command in text.split("surus ctl ").skip(1) {
            let command = command.split(['`', '\n']).next().unwrap_or_default();
            let args = shlex::split(command.split(" # ").next().unwrap_or_default());
            let args = args.unwrap_or_else(|| panic!("{page}: unbalanced quotes in: {command}"));
            // Skip the bare program name with only the configuration file option.
            if args == ["-c", "FILE"] {
                continue;
            }
            let args = [String::from("surus ctl")].into_iter().chain(args);
            if let Err(error) = Arguments::try_parse_from(args) {
                panic!("{page}: {command}: {error}");
            }
            parsed_count += 1;
        }
    }
    assert!(parsed_count > 40, "only {parsed_count} commands were found");
}

/// An unbounded interval such as `query -w inf` must not cause a panic.
#[test]
fn watch_interval_is_capped_at_one_day() {
    let every = |watch, watch_two| Watch { watch, watch_two }.every().map(|pause| pause.as_secs());
    assert_eq!(
        (every(None, false), every(None, true), every(Some(5.0), true)),
        (None, Some(2), Some(5))
    );
    assert_eq!([0.0, -1.0, f64::NAN].map(|seconds| every(Some(seconds), false)), [None; 3]);
    assert_eq!(
        [1e300, f64::INFINITY].map(|seconds| every(Some(seconds), false)),
        [Some(86_400); 2]
    );
}

#[test]
fn patronictl_options_and_aliases_parse() {
    let task = |args: &str| {
        let args = ["patronictl"].into_iter().chain(args.split(' '));
        Arguments::try_parse_from(args).map(|arguments| arguments.task)
    };
    let switch = task("-c f.yml switchover batman --primary a --candidate b --force");
    assert!(
        matches!(switch, Ok(Task::Switchover(s)) if s.leader.as_deref() == Some("a") && s.force)
    );
    let switch = task("switchover batman --master a --force");
    assert!(matches!(switch, Ok(Task::Switchover(s)) if s.leader.as_deref() == Some("a")));
    let restart = task("restart batman -r master --force");
    assert!(
        matches!(restart, Ok(Task::Restart(r)) if r.chosen.role == Some(RoleChoice::Primary)),
        "`master` is accepted, as before Patroni 4"
    );
    let list = task("-k list batman -e -t -f yml");
    assert!(matches!(list, Ok(Task::List(l)) if l.format == Format::Yaml && l.extended));
    let edit = task("edit-config -q -s ttl=30 -p work_mem=1MB --force");
    assert!(matches!(edit, Ok(Task::EditConfig(e)) if e.set.len() == 1 && e.pg.len() == 1));
    let restart = task("restart batman a b -r standby-leader --pending --timeout 1min");
    assert!(matches!(restart, Ok(Task::Restart(r)) if r.chosen.members.len() == 2));
    let args = "demote-cluster batman --host h --port 1 --primary-slot-name s --force";
    assert!(matches!(task(args), Ok(Task::DemoteCluster(d)) if d.port == Some(1)));
    let args = "demote-cluster --restore-command cp";
    assert!(matches!(task(args), Ok(Task::DemoteCluster(d)) if d.timeout == "60"));
    let args = "promote-cluster batman --force";
    assert!(matches!(task(args), Ok(Task::PromoteCluster(p)) if p.token.is_none()));
    assert!(matches!(task("reinit batman a --wait --from-leader"), Ok(Task::Reinit(_))));
    assert!(matches!(task("flush batman a restart --force"), Ok(Task::Flush(_))));
}

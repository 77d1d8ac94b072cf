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
    let words =
        "patronictl -c a.yml -k -c b.yml -k restart acme pg1 pg2 --force --force -r any -r replica";
    let read = Arguments::try_parse_from(words.split(' ')).expect("no conflict");
    assert_eq!(read.client.config_file, Some(PathBuf::from("b.yml")));
    let Task::Restart(restart) = read.task else { panic!("{words}") };
    assert_eq!(restart.chosen.role, Some(RoleChoice::Replica));
    assert_eq!(restart.chosen.members, ["pg1", "pg2"]);
    let words = "patronictl edit-config -s ttl=30 -s loop_wait=5 -p a=1 -p b=2";
    let edit = Arguments::try_parse_from(words.split(' ')).expect("lists").task;
    assert!(matches!(edit, Task::EditConfig(e) if (e.set.len(), e.pg.len()) == (2, 2)));
}

/// A command copied from the documentation in an emergency must not fail with a usage error.
#[test]
fn documented_commands_parse() {
    let home = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut tried = 0;
    let pages = [
        "README.md",
        "docs/configuration.md",
        "docs/from-patroni.md",
        "docs/operations.md",
        "docs/replication.md",
        "docs/security.md",
    ];
    for page in pages {
        let text = std::fs::read_to_string(home.join(page)).expect("the page exists");
        for command in text.split("surus ctl ").skip(1) {
            let command = command.split(['`', '\n']).next().unwrap_or_default();
            let words = shlex::split(command.split(" # ").next().unwrap_or_default());
            let words = words.unwrap_or_else(|| panic!("{page}: unbalanced quotes in: {command}"));
            // Skip the bare program name with only the configuration file option.
            if words == ["-c", "FILE"] {
                continue;
            }
            let words = [String::from("surus ctl")].into_iter().chain(words);
            if let Err(error) = Arguments::try_parse_from(words) {
                panic!("{page}: {command}: {error}");
            }
            tried += 1;
        }
    }
    assert!(tried > 40, "only {tried} commands were found");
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
    let task = |words: &str| {
        let words = ["patronictl"].into_iter().chain(words.split(' '));
        Arguments::try_parse_from(words).map(|arguments| arguments.task)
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
    let words = "demote-cluster batman --host h --port 1 --primary-slot-name s --force";
    assert!(matches!(task(words), Ok(Task::DemoteCluster(d)) if d.port == Some(1)));
    let words = "demote-cluster --restore-command cp";
    assert!(matches!(task(words), Ok(Task::DemoteCluster(d)) if d.timeout == "60"));
    let words = "promote-cluster batman --force";
    assert!(matches!(task(words), Ok(Task::PromoteCluster(p)) if p.token.is_none()));
    assert!(matches!(task("reinit batman a --wait --from-leader"), Ok(Task::Reinit(_))));
    assert!(matches!(task("flush batman a restart --force"), Ok(Task::Flush(_))));
}

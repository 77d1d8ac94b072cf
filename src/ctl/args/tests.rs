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

#[test]
fn query_keeps_patronictl_short_options() {
    for args in [
        "patronictl -c f.yml -d h:1 -k query -c SQL -d shop",
        "patronictl query -c SQL -d shop --config-file f.yml --dcs-url h:1 -k",
    ] {
        let Arguments { client, task, .. } = Arguments::parse_from(args.split(' '));
        assert_eq!(client.config_file, Some(PathBuf::from("f.yml")));
        assert_eq!((client.dcs_url.as_deref(), client.insecure), (Some("h:1"), true));
        let Task::Query(query) = task else { panic!("{args}") };
        assert_eq!(
            (query.command.as_deref(), query.dbname.as_deref()),
            (Some("SQL"), Some("shop"))
        );
    }
}

/// Ignoring the name would remove a member of a cluster that the operator did not mean.
#[test]
fn members_subcommand_rejects_cluster_name() {
    let is_valid = |args: &str| Arguments::parse_from(args.split(' ')).check().is_ok();
    assert!(!is_valid("ctl members other remove pg3") && !is_valid("ctl members -f json check"));
    assert!(is_valid("ctl members other -f json") && is_valid("ctl members -k remove pg3"));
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
    assert!(matches!(task(args), Ok(Task::DemoteCluster(d)) if d.timeout.is_none()));
    let args = "promote-cluster batman --force";
    assert!(matches!(task(args), Ok(Task::PromoteCluster(p)) if p.token.is_none()));
    assert!(matches!(task("reinit batman a --wait --from-leader"), Ok(Task::Reinit(_))));
    assert!(matches!(task("flush batman a restart --force"), Ok(Task::Flush(_))));
}

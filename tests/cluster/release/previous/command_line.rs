//! Checks that the commands, flags, values and exit codes of an earlier release still apply.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::json;
use surus_pure::config::yaml_value;

use super::Release;
use crate::harness::cluster::{Cluster, Node, Spec};
use crate::release::run;

/// What `--help` shows for one command.
#[derive(Default)]
struct Help {
    commands: Vec<String>,
    /// The flags and their aliases, with their possible values.
    flags: BTreeMap<String, BTreeSet<String>>,
}

/// Returns the items of a list such as `[possible values: a, b]`.
fn listed<'a>(line: &'a str, label: &str) -> impl Iterator<Item = &'a str> {
    let list = line.split_once(label).and_then(|(_, rest)| rest.split_once(']'));
    list.into_iter().flat_map(|(items, _)| items.split(", "))
}

fn help(program: &Path, command: &[&str]) -> Option<Help> {
    let ended = run(program, Path::new("/"), &[command, &["--help"]].concat());
    let (mut help, mut section, mut current) = (Help::default(), "", Vec::new());
    for line in ended.stdout.lines() {
        let (text, indent) = (line.trim_start(), line.len() - line.trim_start().len());
        let words = text.split([' ', ',', '=', '[', '.']).filter(|word| !word.is_empty());
        if indent == 0 && line.ends_with(':') {
            (section, current) = (line, Vec::new());
        } else if section.ends_with("ommands:") {
            let name = words.take(1).filter(|name| indent == 2 && *name != "help");
            help.commands.extend(name.map(String::from));
            continue;
        } else if (2..=6).contains(&indent) && text.starts_with('-') && !text.starts_with("- ") {
            current = words.take_while(|word| word.starts_with('-')).map(String::from).collect();
        }
        let aliases = listed(line, "[aliases: ").chain(listed(line, "[alias: "));
        current.extend(aliases.map(|alias| format!("--{}", alias.trim_start_matches('-'))));
        for flag in &current {
            let values = listed(line, "[possible values: ").map(String::from);
            help.flags.entry(flag.clone()).or_default().extend(values);
        }
    }
    (ended.code == Some(0)).then_some(help)
}

/// Adds what `command` and its subcommands have lost to `breaks`. Returns the number of commands.
fn compare(old: &Path, command: &[&str], breaks: &mut Vec<String>) -> usize {
    let (before, shown) = (help(old, command).expect("a listed command"), command.join(" "));
    let Some(now) = help(&Node::program(), command) else {
        breaks.push(format!("surus {shown}"));
        return 1;
    };
    // Something that the help no longer shows may still be accepted.
    let is_refused = |args: &[&str], error: &str| {
        let args = [command, args, &["--help"]].concat();
        run(&Node::program(), Path::new("/"), &args).stderr.contains(error)
    };
    for (flag, values) in &before.flags {
        if !now.flags.contains_key(flag) && is_refused(&[flag], "unexpected argument") {
            breaks.push(format!("surus {shown} {flag}"));
        }
        let hidden =
            values.iter().filter(|it| now.flags.get(flag).is_none_or(|all| !all.contains(*it)));
        let lost = hidden.filter(|value| is_refused(&[flag, value], "invalid value"));
        breaks.extend(lost.map(|value| format!("surus {shown} {flag} {value}")));
    }
    let below =
        before.commands.iter().map(|name| compare(old, &[command, &[name]].concat(), breaks));
    1 + below.sum::<usize>()
}

#[test]
fn commands_flags_and_values_are_still_accepted() {
    let Some(release) = Release::from_environment() else { return };
    let mut breaks = Vec::new();
    let commands = compare(&release.program, &[], &mut breaks);
    assert!(commands > 40, "the help of only {commands} commands was read");
    assert!(breaks.is_empty(), "no longer accepted: {breaks:#?}");
}

/// Commands that need no cluster. `broken` is a file that is neither YAML nor JSON.
const COMMANDS: &str = "--version, no-such-command, validate absent, validate broken, run absent, \
    run broken, bootstrap plan n1/surus.yml, bootstrap plan broken, chart list, chart check, \
    chart check broken, chart draw absent, replay absent, replay broken, \
    what-if --dump broken --each, dump -c n1/surus.yml, recover -c n1/surus.yml --yes, \
    ctl -c n1/surus.yml list, ctl -c absent list, ctl -c n1/surus.yml version, sim --seed 1, \
    wale-restore, barman, ";

#[test]
fn commands_without_a_cluster_keep_their_exit_codes() {
    let Some(release) = Release::from_environment() else { return };
    let Some(cluster) = Cluster::plan(Spec::default()) else { return };
    std::fs::write(cluster.root().join("broken"), "{").expect("written");
    let charts = release.files("statecharts", ".json");
    let names = charts.iter().filter_map(|file| Path::new(file).file_stem()?.to_str());
    let commands = COMMANDS.split(", ").map(|line| line.split_whitespace().collect());
    for args in commands.chain(names.map(|name| vec!["chart", "draw", name])) {
        let [before, now] =
            [&release.program, &Node::program()].map(|it| run(it, &cluster.root(), &args));
        assert_eq!(before.code, now.code, "{args:?}: {now:?}");
    }
}

/// Scenarios that expect a loss or an outage that this version prevents.
const OUTDATED: [&str; 2] =
    ["/slot_of_an_application.yaml", "/cut_off_as_it_leads_after_the_other_site.yaml"];

/// Applies the upgrade step for a scenario that relies on asynchronous replication to a copy of
/// `file` in `dir`, and returns the path of that copy.
fn with_mode(file: &str, dir: &Path) -> String {
    let text = std::fs::read_to_string(file).expect("the scenario is readable");
    let mut scenario = yaml_value(&text).expect("the scenario is YAML");
    let config = &mut scenario["cluster"]["config"];
    if config.is_null() {
        *config = json!({"ttl": 3, "loop_wait": 1, "retry_timeout": 1});
    }
    if config["synchronous_mode"].is_null() {
        config["synchronous_mode"] = false.into();
    }
    let copy = dir.join("scenario.yaml");
    std::fs::write(&copy, scenario.to_string()).expect("written");
    copy.display().to_string()
}

#[test]
fn charts_and_scenarios_are_still_accepted() {
    let Some(release) = Release::from_environment() else { return };
    let (dir, mut breaks) = (tempfile::tempdir().expect("a directory"), Vec::new());
    for (files, command) in [
        (release.files("statecharts", ".json"), ["chart", "check"]),
        (release.files("tests/scenario", ".yaml"), ["sim", "--scenario"]),
    ] {
        for file in files.into_iter().filter(|it| !OUTDATED.iter().any(|name| it.ends_with(name))) {
            let used =
                if command[0] == "sim" { with_mode(&file, dir.path()) } else { file.clone() };
            let check = |program: &Path| run(program, dir.path(), &[command[0], command[1], &used]);
            let now = check(&Node::program());
            if now.code != Some(0) && check(&release.program).code == Some(0) {
                breaks.push((file, now));
            }
        }
    }
    assert!(breaks.is_empty(), "{breaks:#?}");
}

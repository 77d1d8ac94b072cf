//! Lets each kind of the operator's commands hang, and ends the wait as `surus ctl why` advises.
use std::path::Path;
use std::process::Command;

use serde_json::json;

use super::scripts::{plain_script, scripts};
use crate::cutover::fixture::{self, Tool};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::incident::Incident;

/// Writes a script that hangs in its first run, after an unfinished line with an escape sequence
/// and a secret. Later runs exit with `code`.
fn hanging_once(dir: &Path, name: &str, code: i32) -> String {
    let body = format!(
        "mkdir {}/{name}.ran 2>/dev/null || exit {code}\n\
         printf 'trying\\r\\033[1m{name} is locked, password=geheim' >&2\n\
         sleep 600",
        dir.display()
    );
    plain_script(dir, name, &body)
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Waits until `why`, `doctor` and a log show the output of the script `name`, and `why` also has
/// the text `wanted`. Returns the output of `why`.
fn explanation(cluster: &Cluster, name: &str, wanted: &str) -> String {
    let (output, mut why) = (format!("{name} is locked, password=<secret>"), String::new());
    wait_until(&format!("the explanation of {name}"), 90, || {
        why = one_line(&cluster.ctl(0, &["why"]).1);
        why.contains(&output) && why.contains(wanted)
    });
    println!("{why}");
    let doctor = one_line(&cluster.ctl(0, &["doctor", "--all"]).1);
    assert!(doctor.contains(&output) && doctor.contains(wanted), "{doctor}");
    wait_until("the log line", 10, || cluster.nodes.iter().any(|it| it.log_count(&output) > 0));
    why
}

/// Returns the quoted command that begins with `start`.
fn advised<'a>(why: &'a str, start: &str) -> &'a str {
    why.split('`').find(|it| it.starts_with(start)).unwrap_or_else(|| panic!("{start}: {why}"))
}

fn kill_as_advised(cluster: &Cluster, name: &str, subject: &str) {
    let why = explanation(cluster, name, &format!("{subject} running for"));
    let status = Command::new("sh").args(["-c", advised(&why, "kill ")]).status();
    assert!(status.expect("the shell runs").success(), "{why}");
}

fn run_as_advised(cluster: &Cluster, why: &str) {
    let mut words: Vec<&str> = advised(why, "surus ctl ").split(' ').skip(2).collect();
    // The operator would confirm the command.
    if !words.contains(&"--force") {
        words.push("--force");
    }
    let (code, output) = cluster.ctl(0, &words);
    assert_eq!(code, 0, "{words:?}: {output}");
}

/// Promise P5.
#[test]
fn hung_commands_of_new_cluster_are_explained_and_ended_as_advised() {
    let dir = scripts();
    let script = |name, code| hanging_once(dir.path(), name, code);
    let file = json!({
        "bootstrap": {
            "methods": ["tape", "initdb"],
            "tape": {"command": script("mount", 1)},
            "post_bootstrap": script("schema", 0),
        },
        "postgresql": {"create_replica_methods": ["fetch"], "fetch": {"command": script("copy", 1)}},
    });
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, file, ..Spec::steady() }) else {
        return;
    };
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    kill_as_advised(&cluster, "mount", "bootstrap method tape");
    kill_as_advised(&cluster, "schema", "post_bootstrap");
    let why = explanation(&cluster, "copy", "--method basebackup");
    assert!(why.contains("replica method fetch running") && why.contains("no progress"), "{why}");
    let incident = Incident::dump(&cluster, 0);
    let text = cluster.surus(&["dump", "-c"], 0).1;
    for shown in [incident.members(), &incident.why(), &text] {
        assert!(shown.contains("copy is locked") && shown.contains("kill -s KILL"), "{shown}");
    }
    run_as_advised(&cluster, &why);
    cluster.wait_settled(60);
}

/// Promise P10.
#[test]
fn hung_hooks_are_explained_and_ended_as_advised() {
    let Some(cluster) = Cluster::start_all(Spec { nodes: 2, ..Spec::steady() }) else { return };
    let dir = scripts();
    let script = |name| hanging_once(dir.path(), name, 0);
    let hooks = json!({"postgresql": {
        "before_stop": script("drain"),
        "pre_promote": script("fence"),
        "callbacks": {"on_restart": script("notify")},
    }});
    for k in cluster.numbers() {
        cluster.edit(k, &hooks);
    }
    assert_eq!(cluster.ctl(0, &["reload", "e2e", "--force"]).0, 0);
    let replica = &cluster.nodes[cluster.others(cluster.leader())[0]].name;
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.ctl(0, &["restart", "e2e", replica, "--force"]));
        kill_as_advised(&cluster, "drain", "before_stop");
    });
    kill_as_advised(&cluster, "notify", "callback on_restart");
    wait_until("the end of the callback", 20, || !cluster.ctl(0, &["why"]).1.contains("notify"));
    cluster.wait_settled(60);
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.ctl(0, &["switchover", "--force"]));
        kill_as_advised(&cluster, "fence", "pre_promote");
    });
    cluster.wait_settled(90);
    for name in ["drain", "fence"] {
        let killed = format!("{name} was killed by signal 9");
        assert!(cluster.nodes.iter().any(|node| node.log_count(&killed) > 0), "{killed}");
    }
}

#[test]
fn hung_commands_of_restore_are_explained_and_ended_as_advised() {
    let Some(mut cluster) = fixture::plan(Tool::Script, Spec::steady()) else { return };
    let dir = scripts();
    let method = json!({"postgresql": {"files": {"command": hanging_once(dir.path(), "copy", 1)}}});
    cluster.numbers().into_iter().for_each(|k| cluster.edit(k, &method));
    let leader = fixture::start(&mut cluster);
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.ctl(leader, &["restore", "--verify", "--force"]));
        let why = explanation(&cluster, "copy", "restore method files running for");
        run_as_advised(&cluster, &why);
    });
    cluster.wait_settled(90);
}

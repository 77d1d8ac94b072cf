//! Tests the output of operator commands, run as processes against a fake node.
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};
use surus_pure::config::{Dynamic, ServerTls};

use super::live::Live;
use super::node::leader;

fn surus(args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.arg("ctl").args(args).env_remove("HOME").output().expect("the command runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Like [`surus`], but writes `lines` to the command's standard input.
fn surus_with_stdin(args: &[&str], lines: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.arg("ctl").args(args).env_remove("HOME").stdin(Stdio::piped());
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the command starts");
    child.stdin.take().expect("a pipe").write_all(lines.as_bytes()).ok();
    child.wait_with_output().expect("the command exits")
}

/// Containers and systemd units often set a variable to the empty string.
#[test]
fn empty_environment_variables_are_treated_as_unset() {
    let live = Live::start(leader());
    let temp_dir = tempfile::tempdir().expect("a directory");
    let file = temp_dir.path().join("patroni/patronictl.yaml");
    std::fs::create_dir(temp_dir.path().join("patroni")).expect("mkdir");
    let restapi = json!({"listen": format!("127.0.0.1:{}", live.port)});
    let config = json!({"scope": "batman", "restapi": restapi});
    std::fs::write(&file, config.to_string()).expect("write the file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["ctl", "list"]).env_remove("HOME").env("XDG_CONFIG_HOME", temp_dir.path());
    command.env("PATRONICTL_CONFIG_FILE", "").env("DCS_URL", "");
    let result = command.output().expect("the command runs");
    assert!(result.status.success() && text(&result.stdout).contains("| pg0 "), "{result:?}");
}

/// Container images set these variables once for all invocations.
#[test]
fn environment_variable_selects_cluster_endpoint() {
    let live = Live::start(leader());
    let address = format!("127.0.0.1:{}", live.port);
    let file = tempfile::NamedTempFile::new().expect("a file");
    let config = json!({"scope": "batman", "restapi": {"listen": address}});
    std::fs::write(file.path(), config.to_string()).expect("write the file");
    let path_arg = file.path().display().to_string();
    for (variable, value) in [("PATRONICTL_CONFIG_FILE", path_arg), ("DCS_URL", address)] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        command.args(["ctl", "list"]).env_remove("HOME").env(variable, value);
        let result = command.output().expect("the command runs");
        assert!(text(&result.stdout).contains("| pg0 "), "{variable}: {result:?}");
    }
}

/// Otherwise a command meant for this cluster would be sent to another cluster.
#[test]
fn configured_port_of_another_cluster_is_reported() {
    let live = Live::start(leader());
    let address = format!("127.0.0.1:{}", live.port);
    let temp_dir = tempfile::tempdir().expect("a directory");
    let file = temp_dir.path().join("robin.yml");
    let list = |listen: &str, more: &[&str]| {
        let config = json!({"scope": "robin", "restapi": {"listen": listen}});
        std::fs::write(&file, config.to_string()).expect("write the file");
        let path_arg = file.display().to_string();
        surus(&[&["-c", &path_arg][..], more, &["list"][..]].concat())
    };
    let result = list(&address, &[]);
    assert_eq!(result.status.code(), Some(1), "{result:?}");
    assert!(text(&result.stderr).contains("is a node of the cluster batman"), "{result:?}");
    let result = list("127.0.0.1:1", &["-d", &address]);
    assert!(text(&result.stdout).starts_with("+ Cluster: batman "), "{result:?}");
}

/// Source: patroni/patroni#3226.
#[test]
fn restart_prompt_names_selected_members() {
    let live = Live::start(leader());
    let address = format!("127.0.0.1:{}", live.port);
    let result = surus_with_stdin(&["-d", &address, "restart", "batman", "--any"], "now\nn\n");
    let asked = text(&result.stdout);
    let names = asked.split("restart members ").nth(1).and_then(|rest| rest.split('?').next());
    assert!(names.is_some_and(|names| !names.contains(',')), "{result:?}");
    let result = surus_with_stdin(&["-d", &address, "restart", "batman", "--pending"], "now\n");
    assert!(result.status.success() && text(&result.stdout).contains("No restart is pending"));
    assert_eq!(live.received(), Vec::<String>::new());
}

/// Scripts answer patronictl's prompts in order. An additional prompt would leave the last one
/// unanswered.
/// Spec: SL-47.
#[test]
fn switchover_that_loses_logical_slots_adds_no_prompt() {
    let mut node = leader();
    let logical = json!({"type": "logical", "database": "d", "plugin": "pgoutput"});
    let slots = Dynamic::from_value(Some(&json!({"slots": {"cdc": logical}})));
    node.dynamic.permanent_slots = slots.permanent_slots;
    let live = Live::start(node);
    let address = format!("127.0.0.1:{}", live.port);
    let result = surus_with_stdin(&["-d", &address, "switchover", "batman"], "pg0\npg1\nnow\ny\n");
    let expected_prompt =
        "Consumers of 1 logical slot(s) would have to resynchronize on pg1\nAre you sure ";
    assert!(text(&result.stdout).contains(expected_prompt), "{result:?}");
    assert!(live.received().iter().any(|asked| asked.starts_with("SetFailover")), "{result:?}");
}

/// Storing only the patch would discard all other settings of the cluster.
#[test]
fn edit_config_merges_patch_after_confirmation() {
    let live = Live::start(leader());
    let address = format!("127.0.0.1:{}", live.port);
    let patch = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(patch.path(), "loop_wait: 5\n").expect("write the file");
    let path_arg = patch.path().display().to_string();
    let edit = |answer: &str| {
        surus_with_stdin(&["-d", &address, "edit-config", "--apply", &path_arg], answer)
    };
    let result = edit("n\n");
    assert_eq!(live.received(), Vec::<String>::new(), "{result:?}");
    let result = edit("y\n");
    let asked = live.received().join("; ");
    assert!(asked.contains("loop_wait") && asked.contains("work_mem"), "{asked}: {result:?}");
}

/// Playbooks continue after a rejection and take the last line as its reason. An existing schedule
/// is kept.
/// Spec: SD-1, SD-9, CL-9.
#[test]
fn schedule_in_the_past_is_rejected_with_patroni_message() {
    let mut node = leader();
    node.facts().scheduled_restart = Some(json!({"schedule": "2230-01-01T00:00:00+00:00"}));
    let live = Live::start(node);
    let address = format!("127.0.0.1:{}", live.port);
    let result = |args: &[&str]| {
        let passed = ["--scheduled", "2020-01-01T00:00Z", "--force"];
        let result = surus(&[&["-d", &address][..], args, &passed].concat());
        assert_eq!(result.status.code(), Some(1), "{result:?}");
        text(&result.stdout).trim_end().lines().next_back().map(str::to_owned).unwrap_or_default()
    };
    let refused = "Switchover failed, details: 422, Cannot schedule switchover in the past";
    assert_eq!(result(&["switchover", "batman"]), refused);
    let refused =
        "Failed: restart for member pg0, status code=422, (Cannot schedule restart in the past)";
    assert_eq!(result(&["restart", "batman", "pg0"]), refused);
    assert_eq!(live.received(), Vec::<String>::new());
}

#[test]
fn reported_failure_gives_status_0_only_under_the_name_patronictl() {
    let live = Live::start(leader());
    let address = format!("127.0.0.1:{}", live.port);
    for (command, input) in [
        ("switchover --scheduled 2020-01-01T00:00Z --force", ""),
        ("restart batman pg0 --pg-version 9.6.2 --force", ""),
        ("reload batman pg0 absent --force", ""),
        ("version batman pg0 absent", ""),
        ("list another", ""),
        ("query -m absent --command SELECT", ""),
        ("edit-config -s loop_wait=7", "n\n"),
        ("edit-config --apply -", "loop_wait: 7"),
    ] {
        for (name, first, code) in [
            ("surus", "ctl", 1),
            ("surusctl", "-k", 1),
            ("patronictl", "-k", 0),
            ("patronictl", "--strict", 1),
        ] {
            let mut program = Command::new(env!("CARGO_BIN_EXE_surus"));
            program.arg0(name).args([first, "-d", &address]).args(command.split(' '));
            program.env_remove("HOME").stdin(Stdio::piped()).stdout(Stdio::null());
            let mut child = program.stderr(Stdio::piped()).spawn().expect("the command starts");
            child.stdin.take().expect("a pipe").write_all(input.as_bytes()).ok();
            let result = child.wait_with_output().expect("the command exits");
            assert_eq!(result.status.code(), Some(code), "{name} {first} {command}: {result:?}");
        }
    }
}

#[test]
fn query_reads_statement_from_stdin() {
    let live = Live::start(leader());
    let address = format!("127.0.0.1:{}", live.port);
    let result =
        surus_with_stdin(&["-d", &address, "query", "-m", "absent", "-f", "-"], "SELECT 1");
    assert!(
        text(&result.stdout).contains("No connection to member absent is available"),
        "{result:?}"
    );
}

/// Scripts strip the first line or use it as the timestamp of the output that follows.
/// Spec: CL-17.
#[test]
fn list_timestamp_has_second_precision_in_every_format() {
    let live = Live::start(leader());
    let address = format!("127.0.0.1:{}", live.port);
    for format in ["pretty", "tsv", "json", "yaml"] {
        let list = |more: &[&str]| {
            let args = [&["-d", &address, "list", "-f", format][..], more].concat();
            text(&surus(&args).stdout)
        };
        let (plain, timed) = (list(&[]), list(&["-t"]));
        let (time, rest) = timed.split_once('\n').expect("the timestamp is on its own line");
        assert!(time.len() == 19 && time.starts_with("20") && !time.contains('.'), "{time}");
        assert_eq!(rest, plain, "{format}");
    }
}

/// Otherwise `patronictl list` would always fail on a cluster with self-signed certificates.
/// Spec: CL-18.
#[test]
fn own_certificate_is_trusted_when_no_ca_is_configured() {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let certificate = |name: &str| {
        let (cert, key) = (temp_dir.path().join(name), temp_dir.path().join(format!("{name}.key")));
        let openssl_output = Command::new("openssl")
            .args(["req", "-new", "-x509", "-nodes", "-subj", "/CN=a name of its own", "-out"])
            .args([&cert, Path::new("-keyout"), &key])
            .output();
        assert!(openssl_output.expect("openssl").status.success());
        (cert, key)
    };
    let (certfile, keyfile) = certificate("rest.pem");
    let mut node = leader();
    let tls = ServerTls { certfile: certfile.clone(), keyfile, ..ServerTls::default() };
    node.config.restapi.tls = Some(tls);
    let live = Live::start(node);
    let list = |ctl: Value| {
        let file = temp_dir.path().join("node.yml");
        let restapi = json!({"listen": "127.0.0.1:1", "certfile": certfile});
        let config = json!({"scope": "batman", "restapi": restapi, "ctl": ctl});
        std::fs::write(&file, config.to_string()).expect("write the file");
        let endpoint = format!("https://127.0.0.1:{}", live.port);
        surus(&["-d", &endpoint, "-c", &file.display().to_string(), "list"])
    };
    let result = list(json!({}));
    assert!(result.status.success() && text(&result.stdout).contains("| pg0 "), "{result:?}");
    let result = list(json!({"cacert": certificate("other.pem").0}));
    let error = text(&result.stderr);
    assert!(error.contains("ctl.cacert") && error.contains("(-k)"), "{error}");
}

/// Playbooks run this command without checking first.
/// Spec: CL-5.
#[test]
fn removing_nonexistent_cluster_succeeds_immediately() {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let file = temp_dir.path().join("node.yml");
    let data_dir = temp_dir.path().join("state");
    let config = json!({"scope": "batman", "restapi": {"listen": "127.0.0.1:1"}, "raft": {"data_dir": data_dir}});
    std::fs::write(&file, config.to_string()).expect("write the file");
    let result = surus(&["-c", &file.display().to_string(), "remove", "batman"]);
    assert_eq!(result.status.code(), Some(0), "{result:?}");
    assert!(text(&result.stdout).contains("Nothing to remove: "), "{result:?}");
}

/// Otherwise the next daemon would find no data and bootstrap another cluster (promise P4).
#[test]
fn moving_raft_state_aside_leaves_data_directory_in_place() {
    let mut node = leader();
    node.view.raft.voters = vec![1];
    let live = Live::start(node);
    let temp_dir = tempfile::tempdir().expect("a directory");
    let (file, state) = (temp_dir.path().join("node.yml"), temp_dir.path().join("state"));
    let login = json!({"username": "a", "password": "b"});
    let make = |port: u16| {
        let config = json!({
            "scope": "batman", "name": "pg9", "restapi": {"listen": format!("127.0.0.1:{port}")},
            "raft": {"data_dir": state, "self_addr": "127.0.0.1:1"},
            "postgresql": {"listen": "127.0.0.1:5432", "data_dir": state.join("main"),
                "authentication": {"superuser": login, "replication": login}},
        });
        std::fs::write(&file, config.to_string()).expect("write the file");
        for dir in ["log", "main"] {
            std::fs::create_dir_all(state.join(dir)).expect("made");
        }
    };
    let assert_data_kept = |result: Output| {
        assert!(result.status.success() && !state.join("log").exists(), "{result:?}");
        assert!(state.join("main").exists(), "{result:?}");
    };
    make(live.port);
    let mut rejoin = Command::new(env!("CARGO_BIN_EXE_surus"));
    rejoin.args(["rejoin", "--new-identity", "-c"]).arg(&file);
    assert_data_kept(rejoin.output().expect("the command runs"));
    make(1);
    assert_data_kept(surus_with_stdin(
        &["-c", &file.display().to_string(), "remove"],
        "batman\nYes I am aware\n",
    ));
}

/// Spec: CL-7.
#[test]
fn validate_prints_merged_config_without_secrets() {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let write =
        |name: &str, text: &str| std::fs::write(temp_dir.path().join(name), text).expect("written");
    let data = temp_dir.path().join("state").display().to_string();
    write("a.yml", "scope: a\nname: n1\nrestapi: {listen: '127.0.0.1:8008'}\netcd: {host: x}\n");
    write(
        "b.yml",
        &format!(
            "raft:\n  data_dir: {data}\n  self_addr: 127.0.0.1:2380\n  password: not to be shown\n"
        ),
    );
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["validate", "-i", "--print"]).arg(temp_dir.path()).env("PATRONI_SCOPE", "b");
    let result = command.output().expect("the command runs");
    let printed =
        surus_pure::config::yaml_value(&text(&result.stdout)).expect("stdout contains only YAML");
    let raft = json!({"data_dir": data, "password": "<secret>", "self_addr": "127.0.0.1:2380"});
    assert_eq!((&printed["scope"], &printed["raft"]), (&json!("b"), &raft), "{result:?}");
    assert!(text(&result.stderr).contains("warning: "), "{result:?}");
}

#[test]
fn member_removal_requires_confirmation() {
    let live = Live::start(leader());
    let address = format!("127.0.0.1:{}", live.port);
    for answer in ["n\n", "no\n", "\n", ""] {
        let result = surus_with_stdin(&["-d", &address, "members", "remove", "pg2"], answer);
        assert!(text(&result.stdout).contains("Remove it? [y/N]"), "{answer:?}: {result:?}");
        assert_eq!(result.status.code(), Some(1), "{answer:?}: {result:?}");
    }
    assert_eq!(live.received(), Vec::<String>::new());
}

/// Two nodes run on one host, and the configuration file of one contains the port of the other.
#[test]
fn dump_rejects_response_from_another_node() {
    let live = Live::start(leader());
    let temp_dir = tempfile::tempdir().expect("a directory");
    let file = temp_dir.path().join("node.yml");
    let restapi = json!({"listen": format!("127.0.0.1:{}", live.port)});
    let raft = json!({"data_dir": temp_dir.path().join("state")});
    let config = json!({"scope": "batman", "name": "pg1", "restapi": restapi, "raft": raft});
    std::fs::write(&file, config.to_string()).expect("write the file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    let result =
        command.args(["dump", "--json", "-c"]).arg(&file).output().expect("the command runs");
    assert_eq!(result.status.code(), Some(1), "{result:?}");
    assert!(text(&result.stderr).contains(" belongs to node \"pg0\""), "{result:?}");
}

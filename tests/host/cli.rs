//! Tests the exit codes and messages of the commands as a user runs them.
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use surus_host::os::account::Account;

struct CommandOutput {
    code: i32,
    out: String,
    err: String,
}

fn surus(dir: &Path, args: &[&str]) -> CommandOutput {
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    let output = command.args(args).current_dir(dir).output().expect("surus runs");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("the output is UTF-8");
    let code = output.status.code().expect("surus exits normally");
    CommandOutput { code, out: text(output.stdout), err: text(output.stderr) }
}

fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

fn file(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join(name);
    std::fs::write(&path, text).expect("the file is writable");
    path
}

#[test]
fn seed_is_run_recorded_and_replayed() {
    let dir = temp_dir();
    let result = surus(dir.path(), &["sim", "--seed", "3", "--history", "h.json"]);
    assert_eq!(result.code, 0, "{}{}", result.out, result.err);
    assert!(result.out.contains("1 seeds, "), "{}", result.out);
    let result = surus(dir.path(), &["replay", "h.json"]);
    assert_eq!(result.code, 0, "{}{}", result.out, result.err);
    assert!(result.out.contains("node: deciding → "), "{}", result.out);
    let explained = surus(dir.path(), &["replay", "h.json", "--flow", "node"]).out;
    assert!(explained.contains("    guards: ") && !result.out.contains("guards: "), "{explained}");
    assert!(result.out.ends_with(
        "the current code makes the same decision in every transition that can be replayed\n"
    ));
    let result = surus(dir.path(), &["replay", "h.json", "--until", "2", "--node", "n1"]);
    assert!(result.out.contains("#2 ") && !result.out.contains("#3 "), "{}", result.out);
    let result = surus(dir.path(), &["replay", "h.json", "--diff", "h.json"]);
    assert_eq!(
        (result.code, result.out.contains("the recordings are identical")),
        (0, true),
        "{}",
        result.out
    );
    surus(dir.path(), &["sim", "--seed", "4", "--history", "other.json"]);
    let result = surus(dir.path(), &["replay", "h.json", "--diff", "other.json"]);
    assert_eq!((result.code, result.out.contains("transitions are identical; then:")), (1, true));
}

/// Credentials are never sent unencrypted when the operator relies on TLS.
/// Spec: SEC-28, SW-13.
#[test]
fn https_address_never_falls_back_to_http() {
    let dir = temp_dir();
    let result = surus(dir.path(), &["ctl", "-d", "https://127.0.0.1:1", "list"]);
    assert_eq!(result.code, 1, "{}{}", result.out, result.err);
    assert!(
        result.err.contains("no response from https://127.0.0.1:1"),
        "{}{}",
        result.out,
        result.err
    );
    assert!(!result.err.contains("http://"), "{}{}", result.out, result.err);
}

/// In an emergency, operators try the shorter command first.
/// Spec: CON-18.
#[test]
fn doctor_works_without_ctl_prefix() {
    let dir = temp_dir();
    let result = surus(dir.path(), &["doctor", "-d", "127.0.0.1:1", "--check"]);
    assert_eq!(result.code, 3, "{}{}", result.out, result.err);
    assert!(result.out.starts_with("UNKNOWN: "), "{}{}", result.out, result.err);
}

/// After a migration, scripts, systemd units and replica methods call Surus by these symlink names.
#[test]
fn patroni_symlink_names_accept_patroni_arguments() {
    for (name, arg, expected) in [
        ("patronictl", "version", "patronictl version 4.1.4"),
        ("surusctl", "version", "patronictl version 4.1.4"),
        ("patroni", "--version", "patroni 4.1.4"),
        ("patroni_raft_controller", "--version", "patroni_raft_controller 4.1.4"),
        ("patroni_wale_restore", "--help", "--threshold_megabytes"),
        ("patroni_barman", "--help", "config-switch"),
    ] {
        let mut link = Command::new(env!("CARGO_BIN_EXE_surus"));
        let result = link.arg0(format!("/usr/bin/{name}")).arg(arg).output().expect("surus runs");
        let text = String::from_utf8_lossy(&result.stdout);
        assert!(result.status.success() && text.contains(expected), "{name}: {result:?}");
    }
}

/// The operator's configuration file contains only connection settings.
#[test]
fn ctl_accepts_partial_configuration() {
    let dir = temp_dir();
    file(dir.path(), "ctl.yaml", "scope: a\nraft: {partner_addrs: ['127.0.0.1:1']}\n");
    let result = surus(dir.path(), &["ctl", "-c", "ctl.yaml", "list"]);
    assert!(result.err.contains("http://127.0.0.1:8008: "), "{}{}", result.out, result.err);
    file(dir.path(), "ctl.yaml", "scope: [a]\n");
    let result = surus(dir.path(), &["ctl", "-c", "ctl.yaml", "list"]);
    assert!(
        result.err.contains("ctl.yaml:1: scope: must be a string"),
        "{}{}",
        result.out,
        result.err
    );
}

/// systemd passes the credential with `LoadCredential=` and exports its directory.
#[test]
fn password_is_read_from_systemd_credential() {
    let dir = temp_dir();
    let given = dir.path().join("credentials");
    std::fs::create_dir(&given).expect("made");
    file(&given, "raft-password", "a long random word\n");
    let text = format!(
        "scope: s\nname: n1\nrestapi: {{listen: '127.0.0.1:8008'}}\nraft: {{data_dir: {}/raft, \
         self_addr: '127.0.0.1:2380', password_file: raft-password}}\n",
        dir.path().display()
    );
    file(dir.path(), "s.yml", &text);
    let code = |credentials: &Path| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        command.args(["validate", "-i", "s.yml"]).current_dir(dir.path());
        command.env("CREDENTIALS_DIRECTORY", credentials).status().expect("surus runs").code()
    };
    assert_eq!((code(&given), code(dir.path())), (Some(0), Some(1)));
}

/// `surus validate … | grep -q` must not dump core, which would also fail a playbook.
#[test]
fn closed_stdout_does_not_cause_panic() {
    let dir = temp_dir();
    file(dir.path(), "s.yml", "scope: [a]\n");
    let (reader, writer) = UnixStream::pair().expect("a pair");
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["validate", "s.yml"]).current_dir(dir.path()).stdout(OwnedFd::from(writer));
    assert_eq!(command.status().expect("surus runs").code(), Some(1));
}

/// The message must not only advise stopping the listener, which may be this node's PostgreSQL.
#[test]
fn port_in_use_error_mentions_running_node() {
    let dir = temp_dir();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let at = listener.local_addr().expect("the listener is bound");
    let text = format!(
        "scope: s\nname: n1\nrestapi: {{listen: '{at}'}}\n\
         raft: {{data_dir: {}/raft, self_addr: '127.0.0.1:2380'}}\n",
        dir.path().display()
    );
    file(dir.path(), "s.yml", &text);
    let result = surus(dir.path(), &["validate", "s.yml"]).out;
    let wanted = "is in use; stop the process that listens on it or choose another port \
                  (if this node is already running, use `surus validate -i`";
    assert!(result.contains(wanted), "{result}");
    let result = surus(dir.path(), &["validate", "-i", "s.yml"]).out;
    assert!(!result.contains("is in use"), "{result}");
}

/// Otherwise the next start would wait for this process to exit.
#[test]
fn failed_daemon_exits_even_if_stderr_is_blocked() {
    let dir = temp_dir();
    file(dir.path(), "raft", "in the way");
    let text = format!(
        "scope: s\nname: n1\nrestapi: {{listen: '127.0.0.1:8008'}}\n\
         raft: {{data_dir: {}/raft/state, self_addr: '127.0.0.1:2380'}}\n",
        dir.path().display()
    );
    file(dir.path(), "s.yml", &text);
    let (_reader, mut writer) = UnixStream::pair().expect("a pair");
    writer.set_nonblocking(true).expect("the socket option can be set");
    while writer.write(&[0; 4096]).is_ok() {}
    writer.set_nonblocking(false).expect("the socket option can be set");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["run", "s.yml"]).current_dir(dir.path()).stderr(OwnedFd::from(writer));
    let mut daemon = command.spawn().expect("surus runs");
    let started = Instant::now();
    while daemon.try_wait().expect("the child can be polled").is_none() {
        if started.elapsed() > Duration::from_secs(90) {
            daemon.kill().and_then(|()| daemon.wait()).expect("the child is killed");
            panic!("the daemon is blocked on standard error");
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn failed_expectation_exits_1_with_repro_command() {
    let dir = temp_dir();
    let steps =
        "  - {at_ms: 9000, expect: {leader: some}}\n  - {at_ms: 10000, fault: switchover}\n";
    let text =
        format!("scenario: moves\nstory:\n{steps}  - {{at_ms: 20000, expect: {{leader: same}}}}\n");
    file(dir.path(), "s.yaml", &text);
    let result = surus(dir.path(), &["sim", "--scenario", "s.yaml"]);
    assert_eq!(result.code, 1, "{}{}", result.out, result.err);
    assert!(result.out.contains(", not same (previous check: "), "{}", result.out);
    assert!(
        result.out.ends_with("to reproduce: surus sim --scenario s.yaml\n"),
        "{:?}",
        result.out
    );
}

#[test]
fn invalid_input_exits_2_with_message() {
    let dir = temp_dir();
    file(dir.path(), "s.yaml", "scenario: x\nstory:\n  - {at_ms: 1, fault: swichover}\n");
    file(dir.path(), "cut.json", "{\"cluster\":\n");
    for (args, message) in [
        (&["sim", "--scenario", "s.yaml"][..], "s.yaml: line 3 column 23: unknown variant"),
        (&["sim", "--scenario", "absent.yaml"], "absent.yaml: No such file"),
        (&["sim", "--seeds", "9"], "use a form such as 0..2000"),
        (&["sim", "--for", "soon"], "use a form such as 90s, 10m or 1h30m"),
        (&["sim", "--clustered", "--scenario", "s.yaml"], "cannot be used with"),
        (&["sim", "--faults", "earthquake"], "possible values: kill_daemon"),
        (&["sim", "--seeds", "0..2", "--history", "h"], "--history requires a single run"),
        (&["replay", "cut.json"], "cut.json: line 2, column 0: invalid or truncated JSON"),
        (&["replay", "absent.json"], "absent.json: No such file"),
        (&["what-if", "--dump", "cut.json", "kill n1"], "cut.json: line 2, column 0"),
    ] {
        let result = surus(dir.path(), args);
        assert_eq!(result.code, 2, "{args:?}: {}{}", result.out, result.err);
        assert!(result.err.contains(message), "{args:?}: {}", result.err);
    }
}

/// PostgreSQL's OS user cannot access root's home directory, and a service may have no HOME at all.
/// A configuration that is complete for Patroni must still start.
#[test]
fn pgpass_defaults_to_home_of_postgres_os_user() {
    let dir = temp_dir();
    let data = dir.path().join("data");
    let text = format!(
        "scope: s\nname: n1\nrestapi: {{listen: '127.0.0.1:8008'}}\n\
         raft: {{data_dir: /nowhere, self_addr: '127.0.0.1:2380'}}\nbootstrap: {{dcs: {{}}}}\n\
         postgresql:\n  listen: 127.0.0.1:5432\n  data_dir: {}\n  authentication:\n\
         \x20   superuser: {{username: postgres, password: a}}\n\
         \x20   replication: {{username: r, password: b}}\n",
        data.display()
    );
    file(dir.path(), "s.yml", &text);
    let account = Account::for_data_dir(&data).expect("the OS user exists");
    let own = || {
        Account::by_uid(rustix::process::geteuid().as_raw()).expect("the current OS user exists")
    };
    let home = account.unwrap_or_else(own).home;
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["bootstrap", "plan", "s.yml"]).current_dir(dir.path()).env_remove("HOME");
    let result = String::from_utf8(command.output().expect("surus runs").stdout).expect("text");
    assert!(result.contains(&format!("{}/pgpass", home.display())), "{result}");
}

/// Returns the configuration of a witness whose addresses refuse connections.
fn witness(dir: &Path) -> String {
    format!(
        "scope: s\nname: n1\nrestapi: {{listen: '127.0.0.1:1'}}\n\
         raft: {{data_dir: {}/raft, self_addr: '127.0.0.1:2'}}\n",
        dir.display()
    )
}

/// Patroni prints nothing for a valid file, and `--print` must remain valid YAML.
#[test]
fn validate_confirms_success_but_patroni_stays_silent() {
    let dir = temp_dir();
    let path = file(dir.path(), "s.yml", &witness(dir.path()));
    let result = surus(dir.path(), &["validate", "-i", "-c", "s.yml"]);
    assert_eq!((result.code, result.out.as_str()), (0, "s.yml is valid\n"));
    let result = surus(dir.path(), &["validate", "-i", "--print", "s.yml"]);
    assert!(!result.out.contains("is valid") && result.err.contains("is valid"), "{}", result.out);

    let mut patroni = Command::new(env!("CARGO_BIN_EXE_surus"));
    patroni.arg0("patroni").args(["--validate-config", "-i"]).arg(&path);
    let output = patroni.output().expect("surus runs");
    assert!(output.status.success() && output.stdout.is_empty() && output.stderr.is_empty());

    file(dir.path(), "s.yml", &(witness(dir.path()) + "etcd3: {host: a}\n"));
    let result = surus(dir.path(), &["validate", "-i", "s.yml"]);
    assert!(result.out.ends_with("s.yml is valid, with 1 warning\n"), "{}", result.out);
    file(dir.path(), "s.yml", "scope: [a]\n");
    assert!(!surus(dir.path(), &["validate", "-i", "s.yml"]).out.contains("is valid"));
    assert_eq!(patroni.output().expect("surus runs").status.code(), Some(1));
}

#[test]
fn environment_supplies_the_configuration() {
    let dir = temp_dir();
    let text = witness(dir.path());
    let path = file(dir.path(), "s.yml", &text).display().to_string();
    let broken = file(dir.path(), "broken.yml", "scope: [a]\n").display().to_string();
    let output = |args: &[&str], variables: &[(&str, &str)]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        let output = command.args(args).env_clear().envs(variables.iter().copied()).output();
        let output = output.expect("surus runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let content = ("PATRONI_CONFIGURATION", text.as_str());
    for variable in [content, ("PATRONICTL_CONFIG_FILE", path.as_str())] {
        for args in [&["dump"][..], &["snapshot", "save", &broken], &["ctl", "list"], &["doctor"]] {
            let printed = output(args, &[variable]);
            assert!(printed.contains("http://127.0.0.1:1"), "{args:?}: {printed}");
        }
    }
    let printed = output(&["validate", "-i"], &[content, ("PATRONICTL_CONFIG_FILE", &broken)]);
    assert_eq!(printed, "PATRONI_CONFIGURATION is valid\n");
}

#[test]
fn help_has_examples_and_fits_the_terminal() {
    for (name, args, example) in [
        ("surus", "--help", "Developer tools:"),
        ("surus", "ctl members add -h", "  surus ctl members add "),
        ("surus", "help dump", "  surus dump "),
        ("surus", "barman recover --help", "  surus barman --api-url "),
        ("surusctl", "list --help", "  surusctl list "),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        let output = command.arg0(name).args(args.split(' ')).env("COLUMNS", "80").output();
        let help = String::from_utf8(output.expect("surus runs").stdout).expect("text");
        assert!(help.contains(example), "{help}");
        // clap does not wrap the usage line.
        let mut lines = help.lines().filter(|line| !line.starts_with("Usage:"));
        assert!(lines.all(|line| line.chars().count() <= 80), "{help}");
    }
}

#[test]
fn man_pages_and_completions_cover_nested_commands() {
    let dir = temp_dir();
    assert_eq!(surus(dir.path(), &["generate", "man", "man1"]).code, 0);
    for (page, expected) in [
        ("surus", "surus\\-ctl(1)"),
        ("surusctl", "surus\\-ctl\\-list(1)"),
        ("surus-ctl-members-add", "witness"),
        ("surus-dump", "json"),
        ("surus-barman-recover", "datadir"),
        ("surus-what-if", "dump"),
    ] {
        let text = std::fs::read_to_string(dir.path().join(format!("man1/{page}.1"))).expect(page);
        assert!(
            text.is_ascii() && text.contains(expected) && text.contains(".SH EXAMPLES"),
            "{text}"
        );
    }
    for shell in ["bash", "zsh", "fish"] {
        for program in ["surus", "surusctl"] {
            let args = ["generate", "completions", shell, "--program", program];
            let script = surus(dir.path(), &args).out;
            assert!(script.contains(program) && script.contains("candidate"), "{shell}: {script}");
        }
    }
}

#[test]
fn cli_reference_is_current() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (page, generated) =
        (root.join("docs/reference/cli.md"), surus(root, &["generate", "reference"]));
    assert_eq!(generated.code, 0, "{}", generated.err);
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&page, &generated.out).expect("the page is writable");
    }
    assert!(
        std::fs::read_to_string(&page).expect("the page exists") == generated.out,
        "docs/reference/cli.md is out of date; run UPDATE=1 cargo test --test host cli_reference"
    );
    let too_long = generated.out.lines().find(|line| line.chars().count() > 120);
    assert_eq!(too_long, None);
}

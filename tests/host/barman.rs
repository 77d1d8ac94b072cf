//! Tests the requests and exit codes of `surus barman` against a small fake pg-backup-api.
//!
//! The real pg-backup-api is not used, because it is available only from its vendor's repositories
//! and as source. Version 2.2.0 was tested manually with Barman 3.4, with these exit codes: a
//! successful recovery returned 0, an unknown server (404) returned 2, a recovery that ended as
//! `FAILED` returned 1, and a configuration switch that Barman 3.4 does not support returned 2.
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

/// Starts a server that responds to successive requests with these statuses and bodies. Returns its
/// URL and a receiver of the requests.
fn api(answers: Vec<(u16, &'static str)>) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("the listener is bound"));
    let (capture, requests) = channel();
    std::thread::spawn(move || {
        for (code, body) in answers {
            let Ok((mut stream, _)) = listener.accept() else { return };
            let mut bytes = [0; 4096];
            let mut text = String::new();
            loop {
                let length = stream.read(&mut bytes).unwrap_or(0);
                text.push_str(&String::from_utf8_lossy(&bytes[..length]));
                let wanted = text
                    .to_lowercase()
                    .lines()
                    .find_map(|line| line.strip_prefix("content-length: ")?.trim().parse().ok())
                    .unwrap_or(0_usize);
                let body = text.split_once("\r\n\r\n").map_or(0, |(_, body)| body.len());
                if length == 0 || (text.contains("\r\n\r\n") && body >= wanted) {
                    break;
                }
            }
            let _ = capture.send(text);
            let length = body.len();
            let _ = write!(
                stream,
                "HTTP/1.1 {code} x\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
            );
        }
    });
    (url, requests)
}

fn run(url: &str, args: &[&str]) -> i32 {
    capture(url, args).0
}

fn capture(url: &str, args: &[&str]) -> (i32, String) {
    let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
    surus.args(["barman", &format!("--api-url={url}"), "--retry-wait=0"]);
    let output = surus.args(args).output().expect("surus runs");
    let text_output = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code().expect("surus exits normally"), text_output)
}

const RECOVER: [&str; 8] = [
    "--max-retries=1",
    "recover",
    "--barman-server=main",
    "--ssh-command=ssh postgres@here",
    "--datadir=/data",
    "--loop-wait=0",
    "--scope=demo",
    "--connstring=user=r",
];
const STARTED: (u16, &str) = (202, r#"{"operation_id": "7"}"#);
const OK: (u16, &str) = (200, "\"OK\"");

/// Spec: BA-1, BA-2.
#[test]
fn recover_starts_operation_and_waits_for_it() {
    let in_progress = (200, r#"{"status": "IN_PROGRESS"}"#);
    let (url, requests) = api(vec![OK, STARTED, in_progress, (200, r#"{"status": "DONE"}"#)]);
    assert_eq!(run(&url, &RECOVER), 0);
    let requests: Vec<String> = requests.iter().collect();
    assert!(requests[0].starts_with("GET /status "), "{requests:?}");
    assert!(requests[1].starts_with("POST /servers/main/operations "), "{requests:?}");
    let body = requests[1].split("\r\n\r\n").nth(1).expect("a body");
    let body: serde_json::Value = serde_json::from_str(body).expect("JSON");
    let wanted = serde_json::json!({"type": "recovery", "backup_id": "latest",
        "remote_ssh_command": "ssh postgres@here", "destination_directory": "/data"});
    assert_eq!(body, wanted);
    assert!(requests[3].starts_with("GET /servers/main/operations/7 "), "{requests:?}");
    let (url, _requests) = api(vec![OK, STARTED, (200, r#"{"status": "FAILED"}"#)]);
    assert_eq!(run(&url, &RECOVER), 1);
    let (url, _requests) = api(vec![OK, STARTED, (500, ""), (200, "{}")]);
    assert_eq!(run(&url, &RECOVER), 2, "the final status is unavailable");
    let (url, _requests) =
        api(vec![OK, (500, ""), STARTED, (500, ""), (200, r#"{"status": "DONE"}"#)]);
    assert_eq!(run(&url, &RECOVER), 0, "each failed request is retried once");
    let (url, _requests) = api(vec![(200, "\"starting\"")]);
    assert_eq!(run(&url, &RECOVER), 254);
    assert_eq!(run("http://127.0.0.1:1", &RECOVER), 1);
    assert_eq!(run("http://127.0.0.1:1", &[]), 255);
}

/// Spec: BA-3.
#[test]
fn config_switch_runs_only_for_matching_role() {
    let switch = |url: &str, role: &str, more: &[&str]| {
        let mut args = vec!["--max-retries=1", "config-switch", "on_role_change", role, "demo"];
        args.push("--barman-server=main");
        args.extend(more);
        run(url, &args)
    };
    let done = || api(vec![OK, STARTED, (200, r#"{"status": "DONE"}"#)]);
    let (url, requests) = done();
    assert_eq!(switch(&url, "primary", &["--barman-model=m", "--switch-when=promoted"]), 0);
    let requests: Vec<String> = requests.iter().collect();
    assert!(requests[1].contains(r#"{"type":"config_switch","model_name":"m"}"#), "{requests:?}");
    let (url, requests) = done();
    assert_eq!(switch(&url, "replica", &["--reset", "--switch-when=always"]), 0);
    assert!(requests.iter().any(|text| text.contains(r#""reset":true"#)));
    let unreachable = "http://127.0.0.1:1";
    assert_eq!(
        switch(unreachable, "replica", &["--reset", "--switch-when=promoted"]),
        1,
        "the role does not match"
    );
    assert_eq!(
        switch(unreachable, "replica", &["--switch-when=always"]),
        4,
        "neither model nor reset"
    );
    let (url, _requests) = api(vec![OK, STARTED, (200, r#"{"status": "FAILED"}"#)]);
    assert_eq!(switch(&url, "replica", &["--reset", "--switch-when=demoted"]), 2);
    let (url, _requests) = api(vec![OK, (500, ""), (500, "")]);
    assert_eq!(switch(&url, "replica", &["--reset", "--switch-when=demoted"]), 3);
}

/// Spec: BA-1.
#[test]
fn messages_go_to_log_file_and_tls_options_are_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("barman.log");
    let args =
        [&[format!("--log-file={}", log.display())], &RECOVER.map(str::to_owned)[..]].concat();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let (url, _requests) = api(vec![OK, STARTED, (200, r#"{"status": "DONE"}"#)]);
    assert_eq!(run(&url, &args), 0);
    assert_eq!(run("http://127.0.0.1:1", &args), 1);
    let text_output = std::fs::read_to_string(&log).expect("the log file exists");
    let lines: Vec<&str> = text_output.lines().collect();
    assert!(lines[0].contains("operation 7 completed") && lines[1].contains("could not reach"));
    let (code, text_output) =
        capture(&url, &[&["--log-file=/nowhere/at/all"], &RECOVER[..]].concat());
    assert!(
        code == 1 && text_output.contains("--log-file /nowhere/at/all"),
        "{code} {text_output}"
    );
    for (option, url) in [
        ("--cert-file=/c.pem", "http://127.0.0.1:1"),
        ("--key-file=/k.pem", "http://127.0.0.1:1"),
        ("--scope=demo", "https://127.0.0.1:1"),
    ] {
        let (code, text_output) = capture(url, &[&[option], &RECOVER[..]].concat());
        assert!(
            code == 1 && text_output.contains("requires TLS"),
            "{option}: {code} {text_output}"
        );
    }
}

#[test]
fn error_response_is_reported_with_its_reason() {
    let unknown = (404, r#"{"error": "404 Not Found: Backup 'latest' does not exist"}"#);
    let (url, _requests) = api(vec![OK, unknown, unknown]);
    let (code, text) = capture(&url, &RECOVER);
    assert!(code == 2 && text.contains("Backup 'latest' does not exist"), "{code}: {text}");
}

//! Tests the size limits and encodings of the files that commands read, under a memory cap.
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use super::live::Live;
use super::node::leader;

/// Runs `surus` with 1 GB of address space and an endless standard input. Returns whether it
/// succeeded, and its output.
fn surus(dir: &Path, args: &str) -> (bool, String) {
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -v 1000000 && exec \"$@\"", "sh", env!("CARGO_BIN_EXE_surus")]);
    command.stdin(File::open("/dev/zero").expect("the device exists"));
    let output = command.args(args.split(' ')).current_dir(dir).output().expect("surus runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code().is_some(), "{args} was killed: {text}");
    (output.status.success(), text)
}

#[test]
fn huge_endless_or_deep_file_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let huge = File::create(dir.path().join("huge")).expect("the directory is writable");
    huge.set_len(3 << 30).expect("a sparse file");
    fs::write(dir.path().join("deep"), "{\"a\":[".repeat(100_000)).expect("the file is written");
    let live = Live::start(leader());
    let ctl = format!("ctl -d 127.0.0.1:{}", live.port);
    let (apply, query) = (format!("{ctl} edit-config --apply"), format!("{ctl} query -f"));
    let offline = ["replay", "chart check", "snapshot show", "what-if --each --dump"];
    for command in offline.into_iter().chain(["sim --scenario", &apply, &query]) {
        let stdin = command.starts_with("ctl").then_some("-");
        for file in ["huge", "/dev/zero"].into_iter().chain(stdin) {
            let (succeeded, text) = surus(dir.path(), &format!("{command} {file}"));
            assert!(!succeeded && text.contains("too large"), "{command} {file}: {text}");
        }
        // SQL is not parsed.
        assert!(command == query || !surus(dir.path(), &format!("{command} deep")).0, "{command}");
    }
    let (_, text) = surus(dir.path(), &format!("{ctl} reload batman pg0"));
    assert!(text.contains("Aborted!"), "{text}");
    assert_eq!(live.received(), Vec::<String>::new());
}

#[test]
fn files_saved_by_powershell_are_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let save = |name: &str, text: &str| {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(dir.path().join(name), bytes).expect("the file is written");
    };
    let record = r#"{"at": "1", "node": "n", "flow": "node", "record": {"to": "deciding"}}"#;
    save("history", &format!("{{\"surus_history\": 1,\n \"transitions\": [{record}]}}"));
    save("chart", include_str!("../../../statecharts/restart.json"));
    save("change", "loop_wait: 5\n");
    let live = Live::start(leader());
    let apply = format!("ctl -d 127.0.0.1:{} edit-config --force --apply change", live.port);
    for command in ["replay history", "chart check chart", &apply] {
        let (succeeded, text) = surus(dir.path(), command);
        assert!(succeeded, "{command}: {text}");
    }
}

#[test]
fn failed_command_names_invisible_character_of_an_argument() {
    let (succeeded, text) = surus(Path::new("/"), "chart list\r");
    assert!(!succeeded && text.contains("argument 2 contains a carriage return"), "{text}");
}

#[test]
fn state_named_like_a_mermaid_keyword_gets_an_alias() {
    let dir = tempfile::tempdir().expect("a directory");
    let chart = include_str!("../../../statecharts/restart.json").replace("\"failed\"", "\"note\"");
    fs::write(dir.path().join("chart"), chart).expect("the file is written");
    let (_, text) = surus(dir.path(), "chart draw chart");
    assert!(text.contains("state \"note\" as _note") && text.contains("_note --> [*]"), "{text}");
}

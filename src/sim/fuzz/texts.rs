//! Fuzzes the parsers for PostgreSQL's files, tool output and user-written settings. The first byte
//! selects the parser for the remaining bytes.
use std::collections::BTreeSet;
use std::str::FromStr;

use super::bytes::Bytes;
use surus_pure::api::admin::{restart, schedule};
use surus_pure::api::format::units;
use surus_pure::cluster::standby_cluster::handover::Token;
use surus_pure::postgres::format::{
    backup_label, basebackup_progress, controldata, postmaster_pid,
};
use surus_pure::postgres::guc::recovery_target::{self, RecoveryEnd};
use surus_pure::postgres::guc::{recovery, settings, sync_standby_names};
use surus_pure::postgres::hba::login::{self, Login, Origin};
use surus_pure::postgres::version::Version;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::{self, LastRun, Lineage};
use surus_pure::postgres::wal::wal_e::{self, Limits};
use surus_pure::postgres::{conninfo, hba, slot, wal};

/// Fuzzes pg_controldata output, postmaster.pid, backup_label and timeline histories.
pub fn server_files(bytes: &[u8]) {
    let mut choices = Bytes::new(bytes);
    let (which, number) = (choices.below(4), choices.number());
    let text = super::text(choices.rest());
    match which {
        0 => {
            if let Ok(control) = controldata::parse(&text) {
                let (_, at) = control.position();
                assert!(at >= control.checkpoint, "the position is not before the checkpoint");
                let _ = (control.clean(), control.out_of_recovery());
            }
        }
        1 => drop(postmaster_pid::parse(&text)),
        2 => drop(backup_label::parse(&text)),
        _ => histories(&text, number),
    }
}

fn histories(text: &str, number: u64) {
    let _ = recovery_target::last_switch(text);
    let Ok(switches) = timeline_history::parse(text) else { return };
    let (timeline, at) = (number as u32, Lsn(number << 24));
    let timelines = switches.len() as u32 + 1;
    let leader = Lineage { timeline: timelines, history: switches, ..Lineage::default() };
    let last_runs = [
        LastRun::CleanPrimary { checkpoint: at },
        LastRun::CrashedPrimary,
        LastRun::Standby { end: at },
    ];
    for left in last_runs {
        let divergence = timeline_history::divergence(timeline, None, left, &leader);
        assert!(!divergence.because.is_empty(), "a divergence result has a reason");
    }
}

/// Fuzzes command output: progress lines, versions, backup listings and the end of recovery.
pub fn tool_output(bytes: &[u8]) {
    let mut choices = Bytes::new(bytes);
    let (which, number) = (choices.below(4), choices.number());
    let text = super::text(choices.rest());
    match which {
        0 => drop(basebackup_progress::parse(&text)),
        1 => {
            let version = Version::of_program(&text);
            let _ = version.map(|version| (version.major(), version.to_string()));
        }
        2 => {
            if let Ok(backup) = wal_e::parse(&text) {
                let limits = Limits { wal_megabytes: number, wal_percent: number };
                let _ = limits.allow(&backup, number);
            }
        }
        _ => {
            let (asked, reached) = text.split_once('\n').unwrap_or((&text, ""));
            let (asked, reached) = (asked.to_owned(), reached.to_owned());
            let end = RecoveryEnd { asked, reached, ..RecoveryEnd::default() };
            let _ = end.check_target_reached();
        }
    }
}

/// Fuzzes user-written settings: connection strings, rules, LSNs, sizes, times, names and commands.
pub fn settings(bytes: &[u8]) {
    let mut choices = Bytes::new(bytes);
    let (which, number) = (choices.below(10), choices.number());
    let text = super::text(choices.rest());
    match which {
        0 => conninfos(&text),
        1 => rules(&text),
        2 => positions(&text),
        3 => drop((units::bytes(&text), units::milliseconds(&text))),
        4 => drop(schedule::check(&text, number, "restart")),
        5 => drop((restart::version(&text), Version::parse(&text))),
        6 => names(&text),
        7 => drop(wal::expand_archive_command(&text, "pg_wal/1", "000000010000000000000001")),
        8 => {
            let clean = recovery::without_recovery(&text);
            assert_eq!(
                recovery::without_recovery(&clean),
                clean,
                "removing recovery settings is idempotent"
            );
        }
        _ => {
            let given: Vec<String> = text.lines().map(str::to_owned).collect();
            let bounds = [("max_connections".to_owned(), number.to_string())].into();
            drop(settings::raised_arguments(&given, &bounds));
            drop(wal::file_name(number as u32, Lsn(number), number));
        }
    }
}

fn conninfos(text: &str) {
    let Ok(pairs) = conninfo::parse_conninfo(text) else { return };
    let filled = pairs.iter().filter(|(_, value)| !value.is_empty());
    let shown = conninfo::conninfo(filled.clone().map(|(k, v)| (k.as_str(), v.as_str())));
    let reparsed = conninfo::parse_conninfo(&shown).expect("a generated connection string parses");
    assert!(reparsed.iter().eq(filled), "{shown:?} does not round-trip");
}

fn rules(text: &str) {
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    assert!(hba::unreadable(&lines).len() <= lines.len());
    drop(hba::file_text(&lines));
    let login = Login { way: Origin::Socket, database: None, user: text };
    drop(login::refusal(&lines, &login));
}

fn positions(text: &str) {
    if let Ok(at) = Lsn::from_str(text) {
        assert_eq!(Lsn::from_str(&at.to_string()), Ok(at));
    }
    if let Ok(token) = Token::from_str(text) {
        assert_eq!(Token::from_str(&token.to_string()).as_ref(), Ok(&token));
    }
}

fn names(text: &str) {
    let slot = slot::slot_name(text);
    assert!(slot.len() <= slot::NAME_LENGTH_MAX);
    assert!(slot.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'));
    let all: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    drop((sync_standby_names::first_names(1, &all), sync_standby_names::any_names(2, &all)));
    let quoted = settings::quoted(text);
    assert!(quoted.starts_with('\'') && quoted.ends_with('\'') && !quoted.contains('\n'));
}

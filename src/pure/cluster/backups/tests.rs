//! Tests the parsers and the rules on listings of pgBackRest and of `restore.list`.
use serde_json::{Value, json};

use super::choice::{Choice, choose};
use super::pgbackrest::{Repository, parse_files, parse_info};
use super::source::Source;
use super::summary::Summary;
use super::*;
use crate::api::format::strip_output::without_output;
use crate::cluster::cutover::purpose::{BeforeDrop, Purpose};
use crate::cluster::cutover::{Restore, Target, TargetKind};
use crate::config::{PostgresSettings, command_words};

fn segment(timeline: u32, number: u32) -> String {
    format!("{timeline:08X}00000000{number:08X}")
}

/// A backup within the segment `number`. Segment N is written in the Nth hundred of seconds.
fn backup(label: &str, timeline: u32, number: u32) -> Value {
    json!({"label": label, "end_time": number * 100 + 50, "timeline": timeline,
        "start_lsn": format!("0/{number:X}000028"), "end_lsn": format!("0/{number:X}000100")})
}

fn parsed(output: &Value) -> Result<Listing, Problem> {
    custom::parse(output.to_string().as_bytes(), "7")
}

/// Timeline 2 leaves timeline 1 in segment 6. Backup `lost` follows that fork on timeline 1.
pub(crate) fn listing(missing: &[u32]) -> Listing {
    let files = (1..=8).map(|it| (1, it)).chain((6..=12).map(|it| (2, it)));
    let wal = files.filter(|(_, number)| !missing.contains(number)).map(|(timeline, number)| {
        let name = segment(timeline, number);
        json!({"first": name, "last": name, "end_time": number * 100 + 100})
    });
    let backups = [backup("new", 2, 9), backup("old", 1, 2), backup("lost", 1, 7)];
    let output = json!({"backups": backups, "wal": wal.collect::<Vec<_>>()});
    let mut listing = parsed(&output).expect("the listing is valid");
    listing.archive.as_mut().expect("the WAL is listed").pending_from = Some(13);
    listing
}

fn history(timeline: u32) -> Ancestry {
    let mut timelines = Timelines::default();
    timelines.record(2, &[Switch { timeline: 1, at: Lsn(0x600_1000) }]);
    Ancestry::of(&timelines, timeline)
}

pub(crate) fn summary(listing: Listing) -> Summary {
    let mut summary = Summary { system_identifier: "7".into(), ..Summary::default() };
    summary.record(&Ok(listing), &history(2), 2000);
    summary
}

fn restore(kind: TargetKind, value: &str) -> Restore {
    Restore { target: Target { kind, value: value.into() }, ..Restore::default() }
}

fn at(second: i64) -> Restore {
    restore(TargetKind::Time, &time_text(second))
}

fn chosen(listing: Listing, timeline: u32, restore: &Restore) -> Result<String, String> {
    let choice = choose(&Ok(listing), &history(timeline), restore)?;
    Ok(choice.backup.map(|it| it.label).unwrap_or_default() + &"!".repeat(choice.warnings.len()))
}

#[track_caller]
fn assert_refused(result: Result<String, String>, cause: &str) {
    assert!(result.as_ref().is_err_and(|why| why.contains(cause)), "{result:?}");
}

#[test]
fn last_backup_of_the_history_before_the_target_is_chosen() {
    for (timeline, target, label) in [
        (2, at(251), "old"),
        (2, at(950), "old"),
        (2, at(951), "new"),
        (1, at(951), "lost"),
        (2, restore(TargetKind::Lsn, "0/90000FF"), "old"),
        (2, restore(TargetKind::Lsn, "0/9000100"), "new"),
        (2, restore(TargetKind::Xid, "800"), "new"),
    ] {
        assert_eq!(chosen(listing(&[]), timeline, &target).as_deref(), Ok(label), "{target:?}");
    }
    assert_refused(chosen(listing(&[]), 2, &at(250)), "the oldest is old, which ended at 1970");
    assert_refused(chosen(Listing::default(), 2, &at(250)), "has no backup");
    let other = parsed(&json!({"backups": [backup("lost", 1, 7)]})).expect("valid");
    assert_refused(chosen(other, 2, &at(999)), "history of timeline 2");
}

#[test]
fn target_beyond_a_gap_is_refused() {
    let gap = format!("lacks WAL segment {}", segment(2, 7));
    assert_eq!(chosen(listing(&[7]), 2, &at(700)).as_deref(), Ok("old"));
    assert_refused(chosen(listing(&[7]), 2, &at(701)), &gap);
    assert_refused(chosen(listing(&[7]), 2, &at(701)), "the next backup is new");
    assert_refused(chosen(listing(&[7]), 2, &restore(TargetKind::Lsn, "0/7000000")), &gap);
    assert_eq!(chosen(listing(&[7]), 2, &at(951)).as_deref(), Ok("new"));
    let point = restore(TargetKind::Name, "point");
    assert_eq!(chosen(listing(&[10]), 2, &point).as_deref(), Ok("new!"));
    let drill = Restore { creates_target: true, ..point };
    assert_refused(chosen(listing(&[10]), 2, &drill), &segment(2, 10));
    assert_refused(chosen(listing(&[2]), 2, &at(500)), "which is part of backup old");
}

#[test]
fn end_of_the_archive_and_segment_on_its_way_are_no_gap() {
    assert_eq!(chosen(listing(&[11, 12]), 2, &at(5000)).as_deref(), Ok("new"));
    for pending_from in [Some(11), None] {
        let mut parallel = listing(&[11]);
        parallel.archive.as_mut().expect("the WAL is listed").pending_from = pending_from;
        assert_eq!(summary(parallel).gap(), None);
    }
}

#[test]
fn named_backup_is_checked_but_overrules_times_and_gaps() {
    let named = |label: &str, target: Restore| Restore { backup: Some(label.into()), ..target };
    assert_refused(chosen(listing(&[]), 2, &named("x", at(999))), "latest are new, lost, old");
    assert_refused(chosen(listing(&[]), 2, &named("lost", at(999))), "history of timeline 2");
    let early = named("new", restore(TargetKind::Lsn, "0/100"));
    assert_refused(chosen(listing(&[]), 2, &early), "does not follow backup new");
    assert_eq!(chosen(listing(&[]), 2, &named("new", at(950))).as_deref(), Ok("new!"));
    assert_eq!(chosen(listing(&[7]), 2, &named("old", at(999))).as_deref(), Ok("old!"));
    assert_eq!(chosen(listing(&[]), 2, &named("latest", at(999))).as_deref(), Ok(""));
    let unreadable = |restore| choose(&Err("no route".into()), &history(2), &restore);
    assert!(unreadable(at(999)).is_err_and(|why| why.contains("no route")));
    assert!(unreadable(named("x", at(999))).is_ok_and(|it| it.warnings.len() == 1));
}

#[test]
fn nothing_unknown_causes_a_refusal_or_a_choice() {
    let problem = Some("repository 2".into());
    let partial = Listing { is_partial: true, problem, ..Listing::default() };
    assert_eq!(
        summary(partial.clone()).listed.expect("read").has_backup_before(&history(2), Lsn(9)),
        None
    );
    assert_eq!(chosen(partial, 2, &at(999)).as_deref(), Ok("!"));
    let unrecorded = Ancestry::of(&Timelines::default(), 5);
    assert_eq!(choose(&Ok(listing(&[7])), &unrecorded, &at(800)), Ok(Choice::default()));
}

#[test]
fn period_of_a_search_for_a_drop_may_begin_before_every_backup() {
    let purpose = Some(Purpose::BeforeDrop(BeforeDrop::default()));
    let search = Restore { purpose: purpose.map(Box::new), ..at(1) };
    assert_eq!(chosen(listing(&[]), 2, &search).as_deref(), Ok(""));
    assert_refused(chosen(Listing::default(), 2, &search), "has no backup");
}

#[test]
fn periods_end_at_gaps_and_omit_other_histories() {
    let periods = |missing| {
        let listed = summary(listing(missing)).listed.expect("the listing was read");
        Vec::from_iter(listed.periods.into_iter().map(|it| (it.from, it.until, it.gap)))
    };
    assert_eq!(periods(&[]), [(251, Some(1300), None)]);
    assert_eq!(periods(&[4]), [(251, Some(400), Some(segment(1, 4))), (951, Some(1300), None)]);
    assert_eq!(periods(&[9]), [(251, Some(900), Some(segment(2, 9)))]);
    let listed = summary(listing(&[])).listed.expect("the listing was read");
    assert_eq!((listed.usable, listed.unusable), (2, 1));
    assert_eq!(listed.has_backup_before(&history(2), Lsn(0x200_0100)), Some(true));
    assert_eq!(listed.has_backup_before(&history(1), Lsn(0x200_00FF)), Some(false));
    let unrecorded = Ancestry::of(&Timelines::default(), 5);
    assert_eq!(listed.has_backup_before(&unrecorded, Lsn(u64::MAX)), None);
}

#[test]
fn listing_outlives_an_error_and_is_read_sooner_while_it_needs_repair() {
    let mut known = summary(listing(&[4]));
    assert_eq!((known.pause_ms(10, 0), known.pause_ms(180_000, 0)), (900_000, 1_800_000));
    known.record(&Err("no route".into()), &history(2), 3000);
    assert_eq!(known.listed, summary(listing(&[4])).listed);
    assert_eq!([0, 1, 99].map(|it| known.pause_ms(10, it)), [5_000, 10_000, 60_000]);
    assert_eq!(summary(listing(&[10])).pause_ms(10, 99), 60_000);
}

#[test]
fn invalid_output_of_restore_list_names_its_fault_only_as_output() {
    let with = |key: &str, value: Value| {
        let mut one = backup("b", 1, 2);
        one[key] = value;
        json!({"backups": [one]})
    };
    for (output, cause) in [
        (json!("x"), "an object with the key backups"),
        (json!({}), "missing field `backups`"),
        (with("end_lsn", json!("x")), "backup 1: \"x\" is not an LSN"),
        (with("end_lsn", json!(1)), "must not precede"),
        (with("end_time", json!("2027-01-05 10:00")), "time with a zone"),
        (with("end_time", json!(i64::MAX)), "Unix time in seconds"),
        (with("label", json!("a\nb")), "one line"),
        (with("lable", json!("a")), "unknown field `lable`"),
        (json!({"backups": [], "wal_segment_size": 0}), "power of two"),
        (
            json!({"backups": [], "wal": [{"first": segment(1, 1), "last": segment(2, 2)}]}),
            "one timeline",
        ),
    ] {
        let error = parsed(&output).expect_err(cause).to_string();
        assert!(error.contains(cause) && !without_output(&error).contains(cause), "{error}");
    }
    assert!(custom::parse(&b""[..], "7").is_err(), "no output is not an empty listing");
    assert!(custom::parse(std::io::repeat(b' '), "7").is_err_and(|it| it.says("exceeds 16 MiB")));
    assert!(parsed(&with("system_identifier", json!("8"))).is_ok_and(|it| it.is_empty()));
}

/// The output of `info` for a stanza whose first database is another cluster.
fn info(codes: &[u32]) -> String {
    let database = |id: u32| json!({"id": id, "repo-key": 1});
    let backup = |id: u32| {
        json!({"label": format!("{id}F"), "database": database(id), "error": false,
            "archive": {"start": segment(2, 2), "stop": segment(2, 2)},
            "lsn": {"start": "0/8000028", "stop": "0/8000100"},
            "timestamp": {"start": 10, "stop": 20}})
    };
    let status = |code: u32| json!({"code": code, "message": "[PathOpenError] denied"});
    let repo = (1..).zip(codes).map(|(key, code)| json!({"key": key, "status": status(*code)}));
    let stanza = json!({"name": "main", "backup": [backup(1), backup(2)], "status": status(4),
        "repo": repo.collect::<Vec<_>>(),
        "archive": [{"id": "13-1", "database": database(1)}, {"id": "15-2", "database": database(2)}],
        "db": [{"id": 1, "repo-key": 1, "system-id": 6}, {"id": 2, "repo-key": 1, "system-id": 7}]});
    json!([stanza]).to_string()
}

fn repository(command: &str) -> Option<Repository> {
    Repository::of(&command_words(command).expect("the quotes are balanced"))
}

#[test]
fn pgbackrest_listing_has_own_backups_and_complete_segments_of_any_size() {
    let (mut listing, directories) = parse_info(info(&[0]).as_bytes(), "7").expect("valid");
    let tool = repository("pgbackrest --repo=1 info").expect("recognized");
    let commands: Vec<_> = directories.iter().map(|it| tool.repo_ls(it).join(" ")).collect();
    assert!(commands.len() == 1 && commands[0].ends_with("repo-ls archive/main/15-2"));
    assert_eq!(commands[0].matches("--repo=").count(), 1);
    let names = [(2, "-ab.gz"), (3, "-ab.gz.pgbackrest.tmp"), (3, ".partial-ab.gz"), (4, "-ab")];
    let mut files = json!({".": {"type": "path"}, "00000002.history": {"time": 1}});
    for (number, suffix) in names {
        let path = format!("0000000200000000/{}{suffix}", segment(2, number));
        files[path] = json!({"type": "file", "time": number * 100});
    }
    let mut empty = listing.archive.take().expect("only segments of 64 MB fit");
    empty.pending_from = Some(5);
    assert!(parse_files(&b"{\"a\": {}"[..], empty.clone()).is_err(), "the output is cut off");
    listing.archive = parse_files(files.to_string().as_bytes(), empty).ok();
    let mut found = Summary::default();
    found.record(&Ok(listing), &Ancestry::of(&Timelines::default(), 2), 0);
    assert_eq!(found.last().map(|it| it.label.as_str()), Some("2F"));
    assert_eq!(found.gap(), Some(segment(2, 3).as_str()));
}

#[test]
fn repository_that_pgbackrest_cannot_read_is_not_empty() {
    let read = |codes| parse_info(info(codes).as_bytes(), "7").map(|(listing, _)| listing);
    assert!(read(&[99]).is_err_and(|it| it.says("repository 1") && it.says("denied")));
    assert!(read(&[1]).is_err_and(|it| it.says("has no stanza")));
    assert!(read(&[0, 99]).is_ok_and(|it| it.is_partial && it.archive.is_none()));
    assert!(read(&[0, 1]).is_ok_and(|it| !it.is_partial));
    assert!(parse_info(&b"[]"[..], "7").is_err_and(|it| it.says("--stanza")));
}

#[test]
fn only_options_that_locate_the_repository_are_kept() {
    let command = "/opt/pgbackrest --delta --stanza main --no-config --pg1-path /d --repo1-path='/a b' \
        --repo1-retention-full=2 archive-push %p && echo --stanza=x";
    let words = repository(command).expect("recognized").info();
    assert_eq!(
        words[..4],
        ["/opt/pgbackrest", "--stanza=main", "--no-config", "--repo1-path=/a b"]
    );
    assert_eq!(words[4], "--output=json");
    for other in ["cp %p /pgbackrest", "pgbackrest --stanza=$S archive-push %p", "pgbackrest", ""] {
        assert_eq!(repository(other), None, "{other}");
    }
}

#[test]
fn listing_of_one_tool_never_judges_the_method_of_another() {
    let sources = |section: &str, method: Option<&str>| {
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: '127.0.0.1:1'}}\nrestore: {section}\n\
             raft: {{data_dir: /r, self_addr: '127.0.0.1:2'}}\n\
             postgresql: {{listen: '127.0.0.1:3', data_dir: /d, create_replica_methods: [a, b], \
             a: {{command: pgbackrest restore}}, b: {{command: get}}, \
             authentication: {{replication: {{username: r}}}}}}\n"
        );
        let config = crate::config::load("f".as_ref(), &text, &Default::default()).expect("valid");
        let mut settings = PostgresSettings::default();
        settings.parameters.insert("archive_command".into(), "pgbackrest archive-push %p".into());
        let kind = |source| match source {
            Some(Source::Pgbackrest(_)) => "pgbackrest",
            Some(Source::Custom(_)) => "custom",
            None => "none",
        };
        [Source::of_cluster(&config, &settings), Source::of_method(&config, method)].map(kind)
    };
    assert_eq!(sources("{}", None), ["pgbackrest", "pgbackrest"]);
    assert_eq!(sources("{}", Some("b")), ["pgbackrest", "none"]);
    assert_eq!(sources("{list: none, method: b}", Some("a")), ["none", "none"]);
    assert_eq!(sources("{list: ls, method: b}", None), ["custom", "custom"]);
    assert_eq!(sources("{list: ls, method: b}", Some("a")), ["custom", "pgbackrest"]);
    assert_eq!(sources("{list: pgbackrest info, method: b}", None), ["pgbackrest", "pgbackrest"]);
}

//! The sequences of records are those that PostgreSQL 13 and 18 write for the named statements.
use std::collections::BTreeMap;

use super::classify::{DropCommit, Fate, classify};
use super::export::{self, Object, Source};
use super::first_segment::{FirstSegment, Probe};
use super::records::Scanner;
use super::relation::{Catalog, Relation};
use super::*;
use crate::postgres::wal::lsn::Lsn;

const TIME: &str = "2027-01-06 06:04:56.393729 UTC";
const TYPES: &str = "inval msgs: catcache 75 catcache 74 catcache 50 relcache 20001";
const NO_TYPES: &str = "inval msgs: catcache 51 catcache 50 relcache 20001";

/// Scans records that are given as a transaction and a description.
fn scan(major: u32, period: Period, records: &[(u32, String)]) -> Scanner {
    let mut scanner = Scanner::new(period, None, major, Lsn(0));
    for (at, (xid, description)) in (1..).zip(records) {
        let head = format!("len (rec/tot):     42/    42, tx: {xid:10}, lsn: 0/{at:08X}, prev 0/0");
        scanner.read(&format!("rmgr: Standby     {head}, desc: {description}"), Lsn(u64::MAX));
    }
    scanner
}

/// Expands `L1` to a lock on the relation 20001, and `C1` to the creation of its file.
fn transaction(xid: u32, steps: &str, removed: &[u32], rest: &str) -> Vec<(u32, String)> {
    let step = |word: &str| match word.split_at(1) {
        ("L", oid) => format!("LOCK xid {xid} db 5 rel 2000{oid} "),
        (_, node) => format!("CREATE base/5/2000{node}"),
    };
    let files: String = removed.iter().map(|node| format!(" base/5/2000{node}")).collect();
    let commit = format!("COMMIT {TIME}; rels:{files}; {rest}");
    steps.split_whitespace().map(step).chain([commit]).map(|text| (xid, text)).collect()
}

fn table(name: &str, files: &[u32]) -> Relation {
    let (schema, qualified) = ("public".into(), String::new());
    Relation { is_table: true, schema, name: name.into(), qualified, files: files.into() }
}

fn commits(
    major: u32,
    records: &[(u32, String)],
    tables: &[u32],
    indexes: &[u32],
) -> Vec<DropCommit> {
    let tables = tables.iter().map(|oid| (20000 + oid, table("t", &[])));
    let catalog = tables.chain(indexes.iter().map(|oid| (20000 + oid, Relation::default())));
    let removals = scan(major, Period::default(), records).removals;
    classify(&removals, &BTreeMap::from([(5, catalog.collect())]))
}

/// Returns the dropped and the truncated relations that a list shows, which must not depend on the
/// version. `gone` are the relations that the commit drops.
fn listed(
    steps: &str,
    (removed, gone): (&[u32], &[u32]),
    indexes: &[u32],
) -> Option<[Vec<u32>; 2]> {
    let is_index = |oid: &u32| indexes.contains(oid);
    let caches = if gone.iter().all(is_index) { NO_TYPES } else { TYPES };
    let stats: String = gone.iter().map(|oid| format!(" 2/5/2000{oid}")).collect();
    let (indexes, tables): (Vec<u32>, _) =
        (1..10).filter(|it| !gone.contains(it)).partition(is_index);
    let [old, new] = [(13, caches.into()), (18, format!("dropped stats:{stats}; {caches}"))].map(
        |(major, rest): (u32, String)| {
            let found = commits(major, &transaction(7, steps, removed, &rest), &tables, &indexes);
            let short = |oids: Vec<u32>| Vec::from_iter(oids.iter().map(|oid| oid - 20000));
            let shown = found.into_iter().find(|it| !it.looks_like_rewrite);
            shown.map(|it| [short(it.dropped), short(it.truncated)])
        },
    );
    assert_eq!(old, new, "{steps}");
    new
}

#[test]
fn drops_and_truncations_are_listed() {
    let both = |dropped: &[u32], truncated: &[u32]| Some([dropped.to_vec(), truncated.to_vec()]);
    assert_eq!(listed("L1 L2", (&[1, 2], &[1, 2]), &[2]), both(&[1, 2], &[]), "DROP TABLE");
    assert_eq!(listed("L1 L3", (&[1], &[1]), &[]), both(&[1], &[]), "with a foreign key");
    assert_eq!(listed("L1 L3 C3", (&[1], &[1]), &[]), both(&[1], &[]), "and CREATE TABLE");
    assert_eq!(listed("L1 C5 L2 C6", (&[1, 2], &[]), &[2]), both(&[], &[1]), "TRUNCATE");
    assert_eq!(listed("L1 L3 C3 C5", (&[1], &[]), &[]), both(&[], &[1]), "after a copy");
    assert_eq!(listed("L1 L3 C3 L4 C5", (&[1, 4], &[3]), &[]), both(&[], &[4]), "after a rewrite");
    assert_eq!(listed("L1 L3 C3 L4", (&[1, 4], &[3, 4]), &[]), both(&[4], &[]), "after a rewrite");
}

#[test]
fn maintenance_is_not_listed() {
    assert_eq!(listed("L1 L3 C3 L2 C5", (&[1, 2], &[3]), &[2]), None, "VACUUM FULL");
    assert_eq!(listed("L1 L2 C4 L4 L3 C3", (&[1, 2], &[2, 3]), &[2, 4]), None, "ALTER TYPE");
    assert_eq!(listed("L2 C5", (&[2], &[]), &[2]), None, "REINDEX");
    assert_eq!(listed("L1 L2", (&[2], &[2]), &[2]), None, "DROP INDEX");
    assert_eq!(listed("L3 C3", (&[3], &[3]), &[]), None, "a table that the transaction created");
    let mut moved = transaction(7, "L1 C5", &[1], NO_TYPES);
    moved[1].1 = "CREATE pg_tblspc/16400/PG_13_202007201/5/20005".into();
    assert_eq!(commits(13, &moved, &[1], &[]), [], "SET TABLESPACE");
}

/// PostgreSQL 13 and 14 write the same records for this rewrite as for DROP TABLE and CREATE TABLE.
#[test]
fn only_last_commit_that_locks_a_missing_table_has_dropped_it() {
    let records = [transaction(7, "L1 L3 C3", &[1], TYPES), transaction(8, "L1", &[3], TYPES)];
    let found = commits(13, &records.concat(), &[], &[]);
    assert_eq!(Vec::from_iter(found.iter().map(|it| (it.xid, &*it.dropped))), [(8, &[20001][..])]);
}

#[test]
fn subtransactions_and_prepared_transactions_are_followed() {
    let commit = format!("COMMIT_PREPARED 7: {TIME}; rels: base/5/20001; subxacts: 8; {TYPES}");
    let records = [(8, "LOCK xid 8 db 5 rel 20001 ".into()), (0, commit)];
    let [found] = &commits(13, &records, &[], &[])[..] else { panic!("there is one commit") };
    assert_eq!((found.xid, &*found.dropped, &*found.files), (7, &[20001][..], &[20001][..]));
    assert_eq!(time_text(found.time), "2027-01-06 06:04:56.393729+00");
}

#[test]
fn repeated_lock_shows_that_transaction_began_earlier() {
    let is_partial = |steps: &str| {
        let mut records = transaction(7, steps, &[1], TYPES);
        records.insert(
            records.len() - 1,
            (0, "LOCK xid 6 db 5 rel 20009 xid 7 db 5 rel 20001 ".into()),
        );
        scan(13, Period::default(), &records).removals[0].is_partial()
    };
    assert!(is_partial("") && !is_partial("L1"));
}

#[test]
fn ended_transactions_and_commits_outside_period_are_not_kept() {
    let lock = |xid: u32| (xid, format!("LOCK xid {xid} db 5 rel 20001 "));
    let running = "RUNNING_XACTS nextXid 9 latestCompletedXid 7 oldestRunningXid 5; 1 xacts: 5";
    let records = [lock(u32::MAX), lock(4), lock(5), (0, running.into())];
    assert_eq!(scan(13, Period::default(), &records).running(), 1);
    let time: Timestamp = "2027-01-06 06:04:56.393729Z".parse().expect("a time");
    let count = |since, until| {
        scan(13, Period { since, until }, &transaction(7, "L1", &[1], TYPES)).removals.len()
    };
    let (before, after) = (Timestamp::UNIX_EPOCH, Timestamp::MAX);
    assert_eq!(
        [count(time, Some(time)), count(after, None), count(before, Some(before))],
        [1, 0, 0]
    );
}

#[test]
fn table_matches_only_if_it_lost_its_files() {
    let before: Catalog = [(1, table("parent", &[2, 3])), (2, table("part", &[2]))].into();
    let fate = |commit: &DropCommit, name| commit.victim(&before, name).map(|it| it.2);
    let mut commit = DropCommit { truncated: vec![1, 2], files: vec![2], ..DropCommit::default() };
    assert_eq!([fate(&commit, "parent"), fate(&commit, "part")], [None, Some(Fate::Truncated)]);
    commit.files.push(3);
    assert_eq!(fate(&commit, "parent"), Some(Fate::Truncated));
    assert!(commit.may_affect(&before, "part") && !commit.may_affect(&before, "other"));
    commit = DropCommit { dropped: vec![1, 9], files: vec![3], ..DropCommit::default() };
    assert_eq!(fate(&commit, "parent"), Some(Fate::Dropped));
    assert!(commit.may_affect(&before, "other"), "9 may have had that name");
}

#[test]
fn name_is_read_as_sql_and_verbatim() {
    for typed in ["orders", "Orders", "public.orders", r#""public"."orders""#] {
        assert!(table("orders", &[]).is_named(typed), "{typed}");
    }
    for typed in [r#""Orders""#, "other.orders", "order", r#""orders"#, "a.public.orders"] {
        assert!(!table("orders", &[]).is_named(typed), "{typed}");
    }
    for typed in [r#"A."b"#, r#""A.""b""#, r#"public.A."b"#, r#"PUBLIC."A.""b""#] {
        assert!(table(r#"A."b"#, &[]).is_named(typed), "{typed}");
    }
    assert!(table(&"a".repeat(63), &[]).is_named(&"a".repeat(70)));
    assert!(!Relation { is_table: false, ..table("orders", &[]) }.is_named("orders"));
}

#[test]
fn first_segment_is_found_with_few_probes() {
    for (oldest, earlier) in [(1, 0), (1, 1), (1, 700), (300, 299), (300, 300), (300, 1000)] {
        let (mut search, mut probes) = (FirstSegment::up_to(1000), 0);
        while let Some(number) = search.candidate() {
            let probe = if number <= earlier { Probe::Earlier } else { Probe::NotEarlier };
            search.record(number, if number < oldest { Probe::Missing } else { probe });
            probes += 1;
        }
        assert_eq!(search.result(), (earlier.max(oldest), earlier < oldest));
        assert!(probes <= 20, "{probes}");
    }
}

#[test]
fn names_stay_text_in_export() {
    let name = r#"../it's "$(x)" *"#;
    let source = Source { host: "/d", port: 1, user: "u", database: "host=x" };
    let objects = [Object::Relation("s".into(), name.into()), Object::Statement(name.into())];
    let file = export::file_name(name);
    assert_eq!(file, "___it_s____x____.sql");
    let commands = export::commands(source, Fate::Dropped, &objects, &file);
    let words = Vec::from_iter(commands.iter().filter_map(|it| shlex::split(it)));
    let pattern = r#""s"."../it's ""$(x)"" *""#;
    assert_eq!(words[0][7..], ["-d", "dbname='host=x'", "-t", pattern, ">", &file]);
    assert_eq!(words[1], ["printf", r"%s\n", name, ">>", &file]);
}

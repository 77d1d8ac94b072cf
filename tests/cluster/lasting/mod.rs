//! Holds each lasting fault for two minutes, and limits what it costs in the second one (P12).
//!
//! All limits are upper ones, so a slow machine cannot exceed them. The fault is then repaired, and
//! the cluster must resume its work after a reload. A dump must still show the first failure.
mod cost;
mod faults;
mod lab;

use std::thread::sleep;
use std::time::Duration;

use crate::harness::cluster::wait_until;
use crate::harness::incident::Incident;
use cost::Cost;
use lab::Lab;

/// The delays between attempts reach their maximum within this time after a failure was stored.
const WARM_UP: Duration = Duration::from_secs(55);
const MEASURED: Duration = Duration::from_secs(60);

/// The limits for both members together, unless a row has another one. They allow two attempts, the
/// health checks of an idle cluster, and PostgreSQL's own retries every 5 s.
const USUAL: Cost = Cost {
    programs: 30,
    logins: 70,
    archive_requests: 45,
    daemon_lines: 15,
    server_lines: 130,
    files: 3,
    data_files: 10,
    raft_entries: 5,
};

struct Row {
    /// Starts the cluster and causes the fault.
    cause: fn(&mut Lab),
    /// Ends the fault, unless [`Lab::repair_scripts`] does.
    repair: fn(&mut Lab),
    /// Checks the work that the fault has prevented, other than writes and replication.
    has_resumed: fn(&Lab) -> bool,
    /// A part of the first failure in a dump.
    error: &'static str,
    limits: Cost,
}

const ROW: Row =
    Row { cause: |_| (), repair: |_| (), has_resumed: |_| true, error: "", limits: USUAL };

macro_rules! table {
    ($($name:ident: $row:expr;)*) => {$(
        #[test]
        fn $name() {
            run(&$row);
        }
    )*};
}

table! {
    failing_archive: Row {
        cause: faults::switch_over_without_archive,
        has_resumed: Lab::has_archived_segments,
        error: "are not in the archive",
        ..ROW
    };
    failing_restore_command: Row {
        cause: faults::need_segment_from_failing_archive,
        error: "no restore_command provides it",
        ..ROW
    };
    failing_replica_method: Row {
        cause: faults::build_with_failing_method,
        error: "the key has expired",
        ..ROW
    };
    failing_bootstrap: Row {
        cause: faults::fail_post_bootstrap,
        error: "the key has expired",
        // Each member keeps a few failed attempts, and one attempt may be running.
        limits: Cost { daemon_lines: 35, files: 6, data_files: 1500, raft_entries: 8, ..USUAL },
        ..ROW
    };
    failing_rewind: Row {
        cause: faults::diverge_from_unreadable_source,
        repair: faults::remove_unreadable_file,
        error: "pg_control.saved",
        ..ROW
    };
    failing_callback: Row {
        cause: faults::restart_with_failing_callbacks,
        has_resumed: |lab| lab.node().log_count("callback on_reload succeeded") > 0,
        error: "callback on_start failed",
        ..ROW
    };
    failing_pre_promote: Row {
        cause: faults::stop_primary_with_failing_pre_promote,
        error: "the key has expired",
        // An attempt may end the outage, so there is one after every `ttl` of 20 s.
        limits: Cost { daemon_lines: 25, raft_entries: 12, ..USUAL },
        ..ROW
    };
    failing_start: Row {
        cause: faults::crash_with_unwritable_table,
        repair: faults::restart_daemon_and_permit_writes,
        error: "could not create file",
        ..ROW
    };
    wrong_replication_password: Row {
        cause: |lab| faults::restart_with_wrong_password(lab, "replication"),
        repair: faults::correct_passwords,
        error: "password authentication failed",
        ..ROW
    };
    wrong_superuser_password: Row {
        cause: |lab| faults::restart_with_wrong_password(lab, "superuser"),
        repair: faults::correct_passwords,
        error: "password authentication failed",
        // The monitor tries to open its session in every poll, because a failover needs its facts.
        limits: Cost { logins: 140, server_lines: 300, ..USUAL },
        ..ROW
    };
    full_data_disk: Row {
        cause: faults::fill_data_disk,
        repair: faults::free_disk,
        error: "disk full",
        ..ROW
    };
    full_state_disk: Row {
        cause: faults::fill_state_disk,
        repair: faults::restart_daemon_and_free_disk,
        error: "disk full",
        ..ROW
    };
    unreachable_source_site: Row {
        cause: faults::stop_source_site,
        repair: faults::start_source_site,
        error: "does not respond",
        limits: Cost { archive_requests: 60, ..USUAL },
        ..ROW
    };
}

fn run(row: &Row) {
    let Some(mut lab) = Lab::plan() else { return };
    (row.cause)(&mut lab);
    if lab.is_skipped {
        return;
    }
    wait_until("the first failure", 120, || lab.has_stored_failure(row.error));
    sleep(WARM_UP);
    let before = cost::Totals::of(&lab);
    sleep(MEASURED);
    let cost = cost::Totals::of(&lab).per_minute_since(&before);

    lab.repair_scripts();
    (row.repair)(&mut lab);
    lab.reload();
    lab.wait_for_replicated_write();
    wait_until("the work to resume", 120, || (row.has_resumed)(&lab));
    assert_eq!(cost.above(&row.limits), Vec::<String>::new());

    let text = lab.cluster().surus(&["dump", "--all", "-c"], lab.faulty).1;
    let paragraph = text.split("\n\n").find(|it| it.starts_with("Lasting faults\n"));
    let paragraph = paragraph.unwrap_or_else(|| panic!("no fault is listed:\n{text}"));
    eprintln!("{paragraph}");
    let first = paragraph.lines().find(|line| line.contains(row.error)).expect(row.error);
    assert_eq!(paragraph.matches(first.split_once("+00:00").expect("a time").1).count(), 1);
    Incident::dump(lab.cluster(), lab.faulty).assert_shows(&["first failure", row.error]);
}

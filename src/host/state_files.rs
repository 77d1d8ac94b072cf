//! Names everything that Surus keeps in `raft.data_dir`. The names are a stored format.
//!
//! A test requires that docs/reference/data-directory.md or docs/dev/mechanisms.md describes each.

/// The database with the Raft log, the vote and the node key.
pub const LOG: &str = "log";
/// The database with the records of the flows. A damaged one is moved aside.
pub const JOURNAL: &str = "journal";
/// Holds disk space for the two databases.
pub(crate) const RESERVE: &str = "reserve";
/// The directory of the daily snapshots.
pub(crate) const SNAPSHOTS: &str = "backup";
/// The beginning of the name of a directory with an earlier state.
pub(crate) const REMOVED_PREFIX: &str = "removed-";
/// The socket on which a local client needs no password.
pub(crate) const SOCKET: &str = "ctl.sock";
/// The requests that are not recorded in the Raft log.
pub(crate) const AUDIT: &str = "audit.jsonl";
/// The daemon's recent log lines, for the dump.
pub(crate) const RECENT_LOG: &str = "recent.log";
/// The first failures of lasting faults, for the dump.
pub(crate) const FIRST_FAILURES: &str = "first-failures.json";
/// The self-signed certificate and its key.
pub(crate) const REST_CERTIFICATE: &str = "rest.pem";
/// A copy of the node's private keys, for `surus ctl`.
pub(crate) const NODE_KEYS: &str = "node.key";
/// The node key, and the Unix time at which it was first observed.
pub(crate) const KEY_SINCE: &str = "key-since";
/// Identifies the guard to the next daemon.
pub(crate) const GUARD: &str = "guard.pid";
/// Identifies the postmaster to the next daemon.
pub(crate) const POSTMASTER: &str = "postmaster.held";
/// Identifies the postmaster that was asked to promote.
pub(crate) const PROMOTED: &str = "postmaster.promoted";
/// What this node has done to its pooler.
pub(crate) const POOLER: &str = "pooler.json";
/// Exists if this node has continued a reverted Raft log as its only voter.
pub(crate) const REVERTED: &str = "reverted";
/// The finding that this member has WAL which the primary lacks, or `null`.
pub(crate) const AHEAD: &str = "ahead.json";
/// The primary's last known WAL position while a replica lags, and the point of a handover.
pub(crate) const WAL_BOUNDS: &str = "wal-bounds.json";
/// The scheduled restart.
pub(crate) const SCHEDULED_RESTART: &str = "restart.json";
/// The replica methods that have built this node.
pub(crate) const TRIED_METHODS: &str = "tried-methods.json";
/// Patroni's history, which the operator saves here for a migration.
pub(crate) const PATRONI_HISTORY: &str = surus_pure::adoption::history::SAVED;

/// The files above that are read only if no other OS user has access to them.
pub(crate) const PRIVATE: [&str; 11] = [
    AHEAD,
    REST_CERTIFICATE,
    NODE_KEYS,
    KEY_SINCE,
    GUARD,
    POSTMASTER,
    PROMOTED,
    POOLER,
    SCHEDULED_RESTART,
    TRIED_METHODS,
    WAL_BOUNDS,
];

/// The directory with the files below. PostgreSQL's OS user owns it.
pub const SERVER: &str = "postgresql";
/// PostgreSQL's output.
pub(crate) const SERVER_LOG: &str = "postgresql.log";
/// The ID by which this node recognizes the copy in the data directory as its own.
pub(crate) const COPY_ID: &str = "copy";
/// A copy ID, and the timeline on which that copy accepted writes beside the leader.
pub(crate) const SECOND_PRIMARY: &str = "beside";
/// Identifies the postmaster that Surus has started.
pub(crate) const STARTED: &str = "postmaster.own";
/// The locations of the data and the WAL. Each line has a key and a path.
pub(crate) const LOCATIONS: &str = "locations";
/// The symbolic links in the data directory before it was replaced.
pub(crate) const LINKS: &str = "own.links";
/// This node's TLS files from the data directory before it was replaced.
pub(crate) const TLS_FILES: &str = "own-certificate";
/// The directory with PostgreSQL's generated certificate, and with those of the members.
pub(crate) const TLS: &str = "tls";
/// The directory with this node's configuration files during a restore.
pub(crate) const MEMBER_FILES: &str = "own-files";
/// Exists while the files in `config_dir` come from an unfinished bootstrap.
pub(crate) const GENERATED_CONF: &str = "conf.made";
/// Each line has a directory and the prefix of an unfinished base backup's names in it.
pub(crate) const TABLESPACES: &str = "copied-tablespaces";
/// The fingerprint of the data directory before an unfinished pg_rewind.
pub(crate) const REWIND_FINGERPRINT: &str = "rewind-fingerprint";
/// The position of the local data before an unfinished delta copy.
pub(crate) const DELTA_RECORD: &str = "delta-copy.json";
/// The directory that a check of the delta copy examines in place of the data directory.
pub(crate) const DELTA_PREVIEW: &str = "delta-preview";
/// A backup job sets the modification time of this file to the time of the last backup.
pub const LAST_BACKUP: &str = "last-backup";
/// The record of how far the WAL is archived.
pub(crate) const ARCHIVE_PROGRESS: &str = "archive-progress.json";
/// The restore_command that a replica method has written.
pub(crate) const RESTORE_COMMAND: &str = "restore_command";
/// Like [`RESTORE_COMMAND`], but used only while the cluster is a standby cluster.
pub(crate) const REMOTE_RESTORE_COMMAND: &str = "remote_restore_command";
/// The replica method that wrote either command. The file is empty after a manual restore.
pub(crate) const RESTORE_ORIGIN: &str = "restore_command.method";
/// The record of which copies of logical slots are ready.
pub(crate) const LOGICAL_SLOTS: &str = "logical_slots";
/// The beginning of the name of a file with a slot's state in Base64, for the next start.
pub(crate) const STAGED_SLOT_PREFIX: &str = "slot.";
/// The lines of `bootstrap.pg_hba` that an unfinished bootstrap has appended to pg_hba.conf.
pub(crate) const APPENDED_HBA: &str = "appended_hba";
/// The dynamic configuration that came with restored data and was not applied.
pub(crate) const IGNORED_CONFIG: &str = "ignored-config.json";
/// The directory in which PostgreSQL checks settings.
pub(crate) const SETTINGS_TRIAL: &str = "settings";
/// The end of the name of the marker of an unfinished operation. The marker is here only if it
/// cannot be next to the data directory.
pub(crate) const UNFINISHED_SUFFIX: &str = ".surus-incomplete";

#[cfg(test)]
mod tests {
    #[test]
    fn manual_describes_every_file() {
        let manual = concat!(
            include_str!("../../docs/reference/data-directory.md"),
            include_str!("../../docs/dev/mechanisms.md"),
        );
        let constants = include_str!("state_files.rs").lines().filter(|it| it.starts_with("pub"));
        let names: Vec<&str> = constants.filter_map(|line| line.split('"').nth(1)).collect();
        assert!(names.contains(&super::LOG));
        for name in names {
            let spellings = ["`{}`", "`{}/`", "`{}DATE/`", "`{}NAME`", "`NAME{}`"];
            assert!(spellings.iter().any(|it| manual.contains(&it.replace("{}", name))), "{name}");
        }
    }
}

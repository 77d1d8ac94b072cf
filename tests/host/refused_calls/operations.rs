//! The file operations into which faults are injected.
use std::collections::BTreeMap;
use std::fs;

use surus_host::os::private_file;
use surus_host::postgres::Server;
use surus_host::postgres::conf::files::{ConfFiles, Signal};
use surus_host::postgres::wal::archive_pending::Originals;
use surus_pure::problem::{Problem, ResultExt};

/// The state to compare, keyed by name: the contents of files, or values derived from them.
pub type Parts = BTreeMap<String, String>;

pub struct Operation {
    pub prepare: fn(&Server),
    /// Runs the operation. It can be repeated at any time.
    pub run: fn(&Server) -> Result<(), Problem>,
    pub parts: fn(&Server) -> Parts,
}

/// Writes one of the daemon's state files about processes.
const STATE_FILE: Operation = Operation {
    prepare: |server| private_file::write(&server.state_dir.join("note"), "old").expect("written"),
    run: |server| private_file::write(&server.state_dir.join("note"), "new").context("the note"),
    parts: files,
};

/// Writes the configuration for the first start of a restored data directory. At no point may the
/// directory look like a primary's.
const CONF_FILES: Operation = Operation {
    prepare: |server| {
        put(server, "postgresql.conf", "port = 5432\n");
        put(server, "pg_hba.conf", "local all all peer\n");
        put(server, "postgresql.auto.conf", "recovery_target = 'immediate'\nwork_mem = '5MB'\n");
        put(server, "recovery.signal", "");
    },
    run: |server| {
        let conf = ConfFiles {
            postgresql_conf: Some("include 'postgresql.base.conf'\nport = 5433\n".into()),
            pg_hba: Some("local all all scram-sha-256\n".into()),
            pg_ident: Some("# none\n".into()),
            signal: Signal::Standby,
            ..ConfFiles::default()
        };
        server.write_conf_files(&conf).map(drop)
    },
    parts: |server| {
        let mut parts = files(server);
        let signals = ["data/recovery.signal", "data/standby.signal"];
        if signals.iter().any(|signal| parts.contains_key(*signal)) {
            parts.insert("it is no primary".into(), String::new());
        }
        parts
    },
};

const PASSFILE: Operation = Operation {
    prepare: |server| fs::write(&server.pgpass, "a:1:*:u:old\nb:1:*:u:kept\n").expect("written"),
    run: |server| block_on(server.write_passfile("a:1:*:u:new\n")),
    parts: files,
};

const RESTORED: Operation = Operation {
    prepare: |server| {
        put(server, "postgresql.conf.backup", "port = 5432\n");
        put(server, "pg_hba.conf.backup", "local all all peer\n");
        put(server, "promote", "");
        put(server, "trigger", "");
    },
    run: |server| block_on(server.complete_restored(vec!["trigger".into()])),
    parts: files,
};

/// The marker for unfinished work is stored in two locations, so only the value read from them is
/// compared.
const MARK_UNFINISHED: Operation = Operation {
    prepare: |server| server.data().mark_unfinished("copy").expect("marked"),
    run: |server| server.data().mark_unfinished("move-aside failed /data"),
    parts: mark,
};

const MARK_FINISHED: Operation = Operation {
    prepare: |server| server.data().mark_unfinished("copy").expect("marked"),
    run: |server| server.data().mark_finished(),
    parts: mark,
};

/// Clears the data directory. It is marked from start to finish, so that a partial directory is
/// never treated as a cluster.
const REMOVAL: Operation = Operation {
    prepare: |server| {
        put(server, "PG_VERSION", "15\n");
        put(server, "postgresql.conf", "port = 5432\n");
    },
    run: |server| block_on(server.clear_data_directory()),
    parts: |server| {
        let mut parts = files(server);
        parts.retain(|name, _| name.starts_with("data/"));
        if parts.len() == 1 && server.data().unfinished() == Ok(None) {
            parts.insert("half of it counts as a cluster".into(), String::new());
        }
        parts
    },
};

/// A WAL segment that is waiting to be archived and exists only on this server.
pub const WAITING: &str = "000000010000000000000001";

/// Preserves unarchived WAL before its data directory is removed.
const PRESERVE_WAL: Operation = Operation {
    prepare: |server| {
        fs::create_dir_all(server.data_dir.join("pg_wal/archive_status")).expect("mkdir");
        put(server, &format!("pg_wal/{WAITING}"), "the only copy");
        put(server, &format!("pg_wal/archive_status/{WAITING}.ready"), "");
    },
    run: |server| {
        let files = [WAITING.to_owned()];
        block_on(server.preserve_unarchived(&files, Originals::Go)).map(drop)
    },
    parts: |server| {
        let mut parts = files(server);
        parts.retain(|name, _| ["data/", "data.unarchived/"].iter().any(|at| name.starts_with(at)));
        parts
    },
};

/// Moves the data directory aside. It is not in `OPERATIONS`, because the PostgreSQL move-aside
/// tests cover interrupted moves.
pub const MOVE: Operation = Operation {
    prepare: |server| {
        let (wal, link) = (server.data_dir.with_file_name("wal"), server.data_dir.join("pg_wal"));
        fs::create_dir(&wal).expect("mkdir");
        fs::write(wal.join(WAITING), "on another disk").expect("written");
        std::os::unix::fs::symlink(wal, link).expect("a symlink");
        put(server, "PG_VERSION", "15\n");
    },
    run: |server| block_on(server.move_aside("failed")).map(drop),
    parts: files,
};

/// Like `MOVE`, for a data directory that is a mount point, next to which nothing can be created.
/// An earlier attempt has already moved the first entry into a subdirectory.
pub const MOVE_OF_ENTRIES: Operation = Operation {
    prepare: |server| {
        let inside = server.data_dir.join(".surus-aside/pgsql_tmp.data.failed/base");
        fs::create_dir_all(inside).expect("mkdir");
        put(server, "PG_VERSION", "15\n");
        let mark = format!("move-aside failed {}", server.data_dir.display());
        server.data().mark_unfinished(&mark).expect("marked");
    },
    run: MOVE.run,
    parts: files,
};

/// Each operation with its name and the minimum number of modifying system calls that it makes.
pub static OPERATIONS: [(&str, Operation, usize); 8] = [
    ("note", STATE_FILE, 3),
    ("conf files", CONF_FILES, 40),
    ("passfile", PASSFILE, 6),
    ("restored", RESTORED, 15),
    ("begin of work", MARK_UNFINISHED, 6),
    ("end of work", MARK_FINISHED, 2),
    ("removal", REMOVAL, 8),
    ("kept WAL", PRESERVE_WAL, 9),
];

fn put(server: &Server, name: &str, text: &str) {
    fs::write(server.data_dir.join(name), text).expect("written");
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(work)
}

fn mark(server: &Server) -> Parts {
    let mark = server.data().unfinished().expect("the marker is readable");
    mark.map(|mark| (String::from("mark"), mark)).into_iter().collect()
}

fn files(server: &Server) -> Parts {
    let home = server.data_dir.parent().expect("the data directory has a parent");
    let (mut parts, mut left) = (Parts::new(), vec![home.to_owned()]);
    while let Some(dir) = left.pop() {
        for entry in fs::read_dir(dir).expect("the directory exists") {
            let path = entry.expect("the directory entry is readable").path();
            if path.is_dir() {
                left.push(path);
                continue;
            }
            let name = path
                .strip_prefix(home)
                .expect("the path is inside the directory")
                .display()
                .to_string();
            parts.insert(name, fs::read_to_string(path).expect("the file is UTF-8"));
        }
    }
    parts
}

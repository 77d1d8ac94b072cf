//! The operations whose calls are refused.
use std::collections::BTreeMap;
use std::fs;

use surus::host::os::private_file;
use surus::host::postgres::Server;
use surus::host::postgres::conf::files::{ConfFiles, Signal};
use surus::host::postgres::wal::archive_pending::Originals;
use surus::pure::problem::{Problem, ResultExt};

/// State to compare, by name: files with their text, or what is read from them.
pub type Parts = BTreeMap<String, String>;

pub struct Operation {
    pub prepare: fn(&Server),
    /// May be done again at any time.
    pub run: fn(&Server) -> Result<(), Problem>,
    pub parts: fn(&Server) -> Parts,
}

/// A note of the daemon's own about processes.
const NOTE: Operation = Operation {
    prepare: |server| private_file::write(&server.state_dir.join("note"), "old").expect("written"),
    run: |server| private_file::write(&server.state_dir.join("note"), "new").context("the note"),
    parts: files,
};

/// The first start of a copy that was recovered: no moment in which it looks like a primary.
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

/// The mark of unfinished work has two places, and only what is read from them counts.
const BEGIN_OF_WORK: Operation = Operation {
    prepare: |server| server.mark_unfinished("copy").expect("marked"),
    run: |server| server.mark_unfinished("move-aside failed /data"),
    parts: mark,
};

const END_OF_WORK: Operation = Operation {
    prepare: |server| server.mark_unfinished("copy").expect("marked"),
    run: |server| server.mark_finished(),
    parts: mark,
};

/// Marked from its begin to its end: what is left of a cluster never counts as one.
const REMOVAL: Operation = Operation {
    prepare: |server| {
        put(server, "PG_VERSION", "15\n");
        put(server, "postgresql.conf", "port = 5432\n");
    },
    run: |server| block_on(server.clear_data_directory()),
    parts: |server| {
        let mut parts = files(server);
        parts.retain(|name, _| name.starts_with("data/"));
        if parts.len() == 1 && server.unfinished() == Ok(None) {
            parts.insert("half of it counts as a cluster".into(), String::new());
        }
        parts
    },
};

/// A segment that only this server could archive, and the note that it waits.
pub const WAITING: &str = "000000010000000000000001";

/// WAL that the archive did not take, kept before its cluster is removed.
const KEPT_WAL: Operation = Operation {
    prepare: |server| {
        fs::create_dir_all(server.data_dir.join("pg_wal/archive_status")).expect("mkdir");
        put(server, &format!("pg_wal/{WAITING}"), "the only copy");
        put(server, &format!("pg_wal/archive_status/{WAITING}.ready"), "");
    },
    run: |server| {
        let files = [WAITING.to_owned()];
        block_on(server.keep_unarchived(&files, Originals::Go)).map(drop)
    },
    parts: |server| {
        let mut parts = files(server);
        parts.retain(|name, _| ["data/", "data.unarchived/"].iter().any(|at| name.starts_with(at)));
        parts
    },
};

/// Not one of the operations below: tests/postgres/aside.rs sees what is left of a move that is interrupted.
pub const MOVE: Operation = Operation {
    prepare: |server| {
        let (wal, link) = (server.data_dir.with_file_name("wal"), server.data_dir.join("pg_wal"));
        fs::create_dir(&wal).expect("mkdir");
        fs::write(wal.join(WAITING), "on another disk").expect("written");
        std::os::unix::fs::symlink(wal, link).expect("a link");
        put(server, "PG_VERSION", "15\n");
    },
    run: |server| block_on(server.move_aside("failed")).map(drop),
    parts: files,
};

/// The same where the data directory is a mount point, and nothing can be made beside it: an earlier attempt has moved
/// the first entry to a directory inside.
pub const MOVE_OF_ENTRIES: Operation = Operation {
    prepare: |server| {
        let inside = server.data_dir.join(".surus-aside/pgsql_tmp.data.failed/base");
        fs::create_dir_all(inside).expect("mkdir");
        put(server, "PG_VERSION", "15\n");
        let mark = format!("move-aside failed {}", server.data_dir.display());
        server.mark_unfinished(&mark).expect("marked");
    },
    run: MOVE.run,
    parts: files,
};

/// Name, operation, and the least number of calls in it that change something.
pub static OPERATIONS: [(&str, Operation, usize); 8] = [
    ("note", NOTE, 3),
    ("conf files", CONF_FILES, 40),
    ("passfile", PASSFILE, 6),
    ("restored", RESTORED, 15),
    ("begin of work", BEGIN_OF_WORK, 6),
    ("end of work", END_OF_WORK, 2),
    ("removal", REMOVAL, 8),
    ("kept WAL", KEPT_WAL, 9),
];

fn put(server: &Server, name: &str, text: &str) {
    fs::write(server.data_dir.join(name), text).expect("written");
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(work)
}

fn mark(server: &Server) -> Parts {
    let mark = server.unfinished().expect("it reads");
    mark.map(|mark| (String::from("mark"), mark)).into_iter().collect()
}

fn files(server: &Server) -> Parts {
    let home = server.data_dir.parent().expect("it has one");
    let (mut parts, mut left) = (Parts::new(), vec![home.to_owned()]);
    while let Some(dir) = left.pop() {
        for entry in fs::read_dir(dir).expect("it is there") {
            let path = entry.expect("it reads").path();
            if path.is_dir() {
                left.push(path);
                continue;
            }
            let name = path.strip_prefix(home).expect("it is below").display().to_string();
            parts.insert(name, fs::read_to_string(path).expect("it is a text"));
        }
    }
    parts
}

//! Causes each kind of trouble on all members of a cluster.
use std::ffi::OsStr;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::harness::cluster::{Cluster, bin_dir, major_version, open_to_all, wait_until};
use crate::harness::sql::{PASSWORD, Sql, SqlError};

const LIMIT: Duration = Duration::from_secs(60);
/// Lists last the catalogs that a session reads while it holds another, which prevents a deadlock.
const CATALOGS: &str = "SELECT string_agg(relname, ',' ORDER BY \
    array_position('{pg_index,pg_opclass,pg_amproc,pg_am,pg_attribute,pg_class}', relname) \
    NULLS FIRST) FROM pg_class WHERE relnamespace = 11 AND relkind = 'r'";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Trouble {
    None,
    /// Superusers hold all connections, including the reserved ones.
    ConnectionLimit,
    /// One transaction has locked every catalog, and the replicas have replayed the locks.
    LockedCatalogs,
    /// A process holds `ControlFileLock` while it cannot write the file.
    HungControlFile,
    /// PostgreSQL assigns no transaction ID.
    Wraparound,
    /// The system identifier is from after 2038, and a slot's database has a Latin-1 name.
    UnusualValues,
}

/// The sessions and files that cause the trouble until they are dropped.
#[derive(Default)]
pub struct Ongoing {
    sessions: Vec<(usize, Sql)>,
    control_files: Vec<File>,
}

impl Ongoing {
    pub fn sessions_on(&self, k: usize) -> usize {
        self.sessions.iter().filter(|(node, _)| *node == k).count()
    }

    pub fn release_control_files(&mut self) {
        self.control_files.clear();
    }
}

impl Trouble {
    pub fn allows_writes(self) -> bool {
        self != Trouble::Wraparound
    }

    /// Makes initdb create the data that this trouble needs.
    pub fn prepare(self, cluster: &Cluster) {
        let margin = if major_version() < Some(14) { 1_000_000 } else { 3_000_000 };
        let xid = (1_u32 << 31) - margin - 200;
        let steps = match self {
            // VACUUM fails on a table without a file, so autovacuum cannot end the trouble.
            Trouble::Wraparound => format!(
                "query=\"SELECT pg_relation_filepath('information_schema.sql_parts')\"
                rm $(echo \"$query\" | postgres --single -D . template1 | grep -o 'base/[0-9/]*')
                pg_resetwal -x {xid} -u $(pg_controldata . | sed -n 's/.*oldestXID: *//p') .
                truncate -s 256K pg_xact/{:04X}",
                xid >> 20
            ),
            Trouble::UnusualValues => String::from(
                "printf '\\200' | dd of=global/pg_control bs=1 seek=7 conv=notrunc
                pg_resetwal -f .",
            ),
            _ => return,
        };
        let (bin, wrapper) = (bin_dir().expect("the programs"), cluster.root().join("initdb"));
        let script = format!(
            "#!/bin/bash -e
            PATH={}:$PATH
            initdb \"$@\"
            [[ $* == *' -D '* ]] || exit 0
            cd \"${{!#}}\"
            {steps}\n",
            bin.display()
        );
        std::fs::write(&wrapper, script).expect("written");
        open_to_all(&wrapper);
        let options =
            json!([{"encoding": "SQL_ASCII"}, {"locale": "C"}, "data-checksums", "no-sync"]);
        let change = json!({
            "bootstrap": {"initdb": options},
            // Otherwise autovacuum would repeat its attempt without a pause.
            "postgresql": {"bin_name": {"initdb": wrapper}, "parameters": {"autovacuum": "off"}},
        });
        cluster.numbers().into_iter().for_each(|k| cluster.edit(k, &change));
    }

    pub fn begin(self, cluster: &Cluster, primary: usize) -> Ongoing {
        let mut ongoing = Ongoing::default();
        let session = connect(cluster, primary).expect("a session");
        match self {
            Trouble::None => {}
            Trouble::ConnectionLimit => {
                for k in cluster.numbers() {
                    let refusal = loop {
                        match connect(cluster, k) {
                            Ok(session) => ongoing.sessions.push((k, session)),
                            Err(refusal) => break refusal,
                        }
                    };
                    assert_eq!(refusal.code.as_deref(), Some("53300"), "{refusal:?}");
                }
            }
            Trouble::LockedCatalogs => {
                let catalogs = session.value(CATALOGS).expect("listed").expect("some");
                session.value(&format!("BEGIN; LOCK {catalogs}")).expect("locked");
            }
            Trouble::HungControlFile => {
                session.value("CHECKPOINT").expect("the replicas can write a restartpoint");
                let files = cluster.numbers().into_iter().map(|k| hang_control_file(cluster, k));
                ongoing.control_files = files.collect();
            }
            Trouble::Wraparound => {
                session.value("SET synchronous_commit = off").expect("set");
                let ids = "DO $$ BEGIN FOR i IN 1..2000 LOOP \
                    PERFORM txid_current(); COMMIT; END LOOP; END $$";
                let refusal = session.value(ids).expect_err("the limit is reached");
                assert!(refusal.text.contains("wraparound"), "{refusal:?}");
            }
            Trouble::UnusualValues => {
                let sign = session.value("SELECT system_identifier < 0 FROM pg_control_system()");
                assert_eq!(sign.expect("a row").as_deref(), Some("t"));
                let id = session.value("SELECT txid_current()").expect("a row").expect("an ID");
                let name = [b"b\xfcro", id.as_bytes()].concat();
                psql(cluster, primary, b"postgres", &[b"CREATE DATABASE ", &*name].concat());
                let slot =
                    format!("SELECT pg_create_logical_replication_slot('s{id}', 'pgoutput')");
                psql(cluster, primary, &name, slot.as_bytes());
            }
        }
        ongoing.sessions.push((primary, session));
        ongoing
    }
}

fn connect(cluster: &Cluster, k: usize) -> Result<Sql, SqlError> {
    Sql::connect(&cluster.address(k).host, cluster.address(k).postgresql, LIMIT)
}

fn psql(cluster: &Cluster, k: usize, database: &[u8], statement: &[u8]) {
    let (at, mut psql) = (cluster.address(k), Command::new(bin_dir().expect("found").join("psql")));
    psql.args(["-X", "-U", "postgres", "-h", &at.host, "-p", &at.postgresql.to_string(), "-c"]);
    psql.args([statement, database].map(OsStr::from_bytes));
    let output = psql.env("PGPASSWORD", PASSWORD).env("PGCLIENTENCODING", "SQL_ASCII").output();
    assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{output:?}");
}

/// Takes a lease on the control file, which blocks a writer for 45 s, and waits for such a writer.
fn hang_control_file(cluster: &Cluster, k: usize) -> File {
    let file = File::open(cluster.nodes[k].data().join("global/pg_control")).expect("opened");
    // SAFETY: plain system calls on an open descriptor. The kernel announces a writer with SIGIO.
    let lease = |command: i32| unsafe {
        libc::signal(libc::SIGIO, libc::SIG_IGN);
        libc::fcntl(file.as_raw_fd(), command, libc::F_RDLCK)
    };
    wait_until("the lease", 30, || lease(libc::F_SETLEASE) == 0);
    let session = connect(cluster, k).expect("a session");
    wait_until("a blocked writer", 30, || {
        session.value("SET statement_timeout = 200; CHECKPOINT").ok();
        lease(libc::F_GETLEASE) == libc::F_UNLCK
    });
    file
}

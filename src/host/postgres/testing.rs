//! Fake PostgreSQL processes and binaries for tests. With them, finding, tracking and terminating
//! processes can be tested in milliseconds without installing PostgreSQL.
use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Connection, Server};
use crate::os::procfs::kill_process_tree;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::{HEAD_BYTES, file_name};

/// The output of `pg_controldata`, without the cluster state line.
const CONTROL: &str = "Catalog version number: 202307071
Database system identifier: 7000000000000000007
Latest checkpoint location: 0/3000060
Latest checkpoint's REDO location: 0/3000028
Latest checkpoint's TimeLineID: 1
Minimum recovery ending location: 0/0
Min recovery ending loc's timeline: 0
Bytes per WAL segment: 16777216
wal_log_hints setting: on
max_connections setting: 300
Data page checksum version: 1";

/// A process in a server's data directory. It and its descendants are killed on drop.
pub struct Process(Child);

impl Process {
    /// Starts a shell named `postgres` with this process title. It runs `script` and then waits.
    pub fn start(server: &Server, title: &str, script: &str) -> Process {
        let program = server.state_dir.join("postgres");
        if !program.is_symlink() {
            symlink("/bin/sh", &program).expect("a link");
        }
        let mut shell = Command::new(program);
        shell.arg0(title).current_dir(&server.data_dir).stdin(Stdio::piped());
        // SAFETY: plain system calls. These signals are ignored in tests that run in the background
        // or under `nohup`, and a shell cannot trap a signal that was ignored when it started.
        unsafe {
            shell.pre_exec(|| {
                for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
                    libc::signal(signal, libc::SIG_DFL);
                }
                Ok(())
            });
        }
        shell.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut shell = shell.spawn().expect("the shell starts");
        let input = format!("echo; exec > /dev/null\n{script}\n");
        shell
            .stdin
            .as_mut()
            .expect("a pipe")
            .write_all(input.as_bytes())
            .expect("the shell reads the script");
        // The kernel may not report the name or the title until the process has produced output.
        shell.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("the shell prints a line");
        Process(shell)
    }

    pub fn pid(&self) -> i32 {
        self.0.id().cast_signed()
    }

    pub fn is_running(&mut self) -> bool {
        self.0.try_wait().is_ok_and(|status| status.is_none())
    }

    /// Waits for the process to exit. Returns false if it failed or was killed by a signal.
    pub fn exits_successfully(&mut self) -> bool {
        self.0.wait().expect("the process is our child").success()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.is_running() {
            kill_process_tree(self.pid()).expect("the process tree can be killed");
        }
        self.0.wait().expect("the process is our child");
    }
}

/// Starts `work` while another thread modifies the data directory, as a canceled operation's would.
/// Returns whether `file` appeared before that thread finished, and the result of `work`.
pub async fn appears_before_lock_release<T>(
    server: &Server,
    file: &Path,
    work: impl Future<Output = T>,
) -> (bool, T) {
    let file = file.to_owned();
    let earlier = server.held.changing(move || {
        std::thread::sleep(Duration::from_millis(300));
        file.exists()
    });
    let (existed, done) = tokio::join!(earlier, work);
    (existed.expect("the thread finishes"), done)
}

/// Returns a listener on a free local port, and the settings for connecting to it without TLS.
pub async fn listening() -> (TcpListener, Connection) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("the listener has an address").port();
    let options = vec![("sslmode".into(), "disable".into())];
    let (host, user) = ("127.0.0.1".into(), "boss".into());
    (listener, Connection { host, port, user, options, ..Connection::default() })
}

/// Returns connection settings for a fake server that refuses every login with the SQLSTATE `code`.
pub async fn refusing_server(code: &str) -> Connection {
    let (listener, connection) = listening().await;
    let no = fatal(code);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            if client.read(&mut [0; 4096]).await.is_ok_and(|length| length > 0) {
                client.write_all(&no).await.expect("the client waits for the reply");
            }
        }
    });
    connection
}

/// Returns connection settings for a fake server that responds to each query with one row of the
/// given values. An empty value is sent as NULL.
pub async fn server_with_row(respond: impl Fn(&str) -> Vec<String> + Send + 'static) -> Connection {
    server_with_columns(move |query| respond(query).into_iter().map(|value| ("x", value)).collect())
        .await
}

/// Like [`server_with_row`], with column names.
pub async fn server_with_columns(
    respond: impl Fn(&str) -> Vec<(&'static str, String)> + Send + 'static,
) -> Connection {
    let (listener, connection) = listening().await;
    let respond = Arc::new(Mutex::new(respond));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, respond.clone()));
        }
    });
    connection
}

/// Serves one client. Other clients may be connected at the same time.
async fn serve(
    mut client: TcpStream,
    respond: Arc<Mutex<impl Fn(&str) -> Vec<(&'static str, String)>>>,
) {
    let (mut packet, mut is_authenticated) = (vec![0; 1 << 16], false);
    while let Ok(length @ 1..) = client.read(&mut packet).await {
        let query = String::from_utf8_lossy(&packet[..length]);
        let mut reply = match is_authenticated {
            // These requests run no statement.
            true if query.contains("EXPLAIN") || query.contains("PREPARE") => Vec::new(),
            true => row(&respond.lock().expect("no handler panics")(&query)),
            false => message(b'R', &[0; 4]),
        };
        reply.extend(message(b'Z', b"I"));
        client.write_all(&reply).await.ok();
        is_authenticated = true;
    }
}

/// Returns connection settings for a fake PostgreSQL 16 primary on `timeline`, or a standby that
/// streams it. The server responds to every query with its facts.
pub async fn server_with_facts(in_recovery: bool, timeline: u32) -> Connection {
    server_with_columns(move |_| facts(in_recovery, timeline)).await
}

/// Returns the facts of such a server by column name.
pub fn facts(in_recovery: bool, timeline: u32) -> Vec<(&'static str, String)> {
    let (recovers, state) = if in_recovery { ("t", "streaming") } else { ("f", "") };
    let timeline = timeline.to_string();
    let known = [
        ("in_recovery", recovers),
        ("server_version", "160001"),
        ("system_identifier", "7000000000000000007"),
        ("postmaster_start_time", "then"),
        ("conf_load_time", "then"),
        ("timeline", timeline.as_str()),
        ("replay_paused", "f"),
        ("replication_state", state),
        ("synchronous_standby_names", "n9"),
        ("synchronous_commit", "on"),
    ];
    let unknown = [
        "flush_lsn",
        "receive_lsn",
        "replay_lsn",
        "recovery_pid",
        "replay_conflict",
        "apply_delay_ms",
        "replay_timestamp",
        "latest_end_lsn",
        "replication",
        "slots",
        "redo_lsn",
    ];
    let all = known.into_iter().chain(unknown.map(|name| (name, "")));
    all.map(|(name, value)| (name, value.to_owned())).collect()
}

/// Returns the FATAL message with which a server refuses a client, with the SQLSTATE `code`.
pub fn fatal(code: &str) -> Vec<u8> {
    message(b'E', format!("SFATAL\0C{code}\0Mno\0\0").as_bytes())
}

/// Encodes a message of the PostgreSQL wire protocol.
fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut message = vec![kind];
    message.extend((body.len() as u32 + 4).to_be_bytes());
    message.extend(body);
    message
}

/// Encodes a query result: the row description, one row of text values, and the command tag.
fn row(values: &[(&str, String)]) -> Vec<u8> {
    let count = (values.len() as u16).to_be_bytes();
    let (mut columns, mut cells) = (count.to_vec(), count.to_vec());
    for (name, value) in values {
        // Column name, table OID, column number, type (text), its size and modifier, format code.
        columns.extend(name.as_bytes());
        columns.extend(b"\0\0\0\0\0\0\0\0\0\0\x19\xff\xff\xff\xff\xff\xff\0\0");
        let length = if value.is_empty() { -1 } else { value.len() as i32 };
        cells.extend(length.to_be_bytes());
        cells.extend(value.as_bytes());
    }
    [message(b'T', &columns), message(b'D', &cells), message(b'C', b"SELECT 1\0")].concat()
}

/// Returns the script of a fake `pg_controldata` that reports the cluster state `state`.
pub fn control_data(state: &str) -> String {
    format!("cat <<'END'\nDatabase cluster state: {state}\n{CONTROL}\nEND")
}

/// Writes a segment header on timeline 1 to pg_wal, so that it counts as written. Returns its name.
pub fn write_segment(server: &Server, number: u64) -> String {
    let (bytes, mut head) = (16_u32 << 20, [0; HEAD_BYTES]);
    let begin = number * u64::from(bytes);
    head[8..16].copy_from_slice(&begin.to_ne_bytes());
    head[32..36].copy_from_slice(&bytes.to_ne_bytes());
    let name = file_name(1, Lsn(begin), bytes.into());
    std::fs::write(server.data_dir.join("pg_wal").join(&name), head).expect("written");
    name
}

/// Writes the state file of a replication slot, and returns the slot's directory.
#[cfg(test)]
pub(crate) fn write_slot(
    server: &Server,
    name: &str,
    is_logical: bool,
    restart: Lsn,
) -> std::path::PathBuf {
    // The fields are the magic number, the length without the header, the database and the LSN.
    let mut state = [0_u8; 200];
    state[..4].copy_from_slice(&0x0105_1CA1_u32.to_ne_bytes());
    state[12..16].copy_from_slice(&184_u32.to_ne_bytes());
    state[80..84].copy_from_slice(&u32::from(is_logical).to_ne_bytes());
    state[96..104].copy_from_slice(&restart.0.to_ne_bytes());
    let dir = server.data_dir.join("pg_replslot").join(name);
    std::fs::create_dir_all(&dir).expect("mkdir");
    std::fs::write(dir.join("state"), state).expect("written");
    dir
}

/// Returns a server whose binaries are the given shell scripts, keyed by name.
pub fn with_programs(dir: &Path, scripts: &[(&str, &str)]) -> Server {
    scripts.iter().for_each(|(name, script)| install(dir, name, script));
    Server { bin_dir: dir.join("bin"), ..Server::example(dir) }
}

/// Installs a shell script as a fake binary in the `bin` subdirectory of `dir`.
pub fn install(dir: &Path, name: &str, script: &str) {
    let temporary = dir.join("draft");
    std::fs::write(&temporary, format!("#!/bin/sh\n{script}\n")).expect("written");
    // Copy with install(1), as a file written here may still be open in another test's child.
    let mut install = Command::new("install");
    let installed =
        install.args(["-D", "-m", "755"]).arg(temporary).arg(dir.join("bin").join(name));
    assert!(installed.status().is_ok_and(|status| status.success()));
}

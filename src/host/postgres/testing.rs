//! Processes and programs that look like PostgreSQL's, for tests: how they are found, held and ended is seen in
//! milliseconds, and nothing has to be installed.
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
use crate::os::procfs::kill_family;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::{HEAD_BYTES, file_name};

/// The output of `pg_controldata`, but for the state of the cluster.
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

/// A process in a server's data directory; it ends, with all that it started, when this is dropped.
pub struct Process(Child);

impl Process {
    /// A shell that is called `postgres` and has this title. It does the script, and then waits.
    pub fn start(server: &Server, title: &str, script: &str) -> Process {
        let program = server.state_dir.join("postgres");
        if !program.is_symlink() {
            symlink("/bin/sh", &program).expect("a link");
        }
        let mut shell = Command::new(program);
        shell.arg0(title).current_dir(&server.data_dir).stdin(Stdio::piped());
        // SAFETY: plain system calls. Tests that run in the background, or below `nohup`, have these signals ignored,
        // and a shell traps none that it was started with so.
        unsafe {
            shell.pre_exec(|| {
                for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
                    libc::signal(signal, libc::SIG_DFL);
                }
                Ok(())
            });
        }
        shell.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut shell = shell.spawn().expect("it runs");
        let words = format!("echo; exec > /dev/null\n{script}\n");
        shell.stdin.as_mut().expect("a pipe").write_all(words.as_bytes()).expect("it reads");
        // Until it says something the kernel may show neither its name nor its title.
        shell.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("it begins");
        Process(shell)
    }

    pub fn pid(&self) -> i32 {
        self.0.id().cast_signed()
    }

    pub fn runs(&mut self) -> bool {
        self.0.try_wait().is_ok_and(|ended| ended.is_none())
    }

    /// Waits for its end; false where a signal has ended it.
    pub fn ends_well(&mut self) -> bool {
        self.0.wait().expect("it is our child").success()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.runs() {
            kill_family(self.pid()).expect("it can be seen");
        }
        self.0.wait().expect("it is our child");
    }
}

/// Begins `work` while a thread changes the data directory, as that of an operation that was called off does; true when
/// `file` is there before that thread has ended.
pub async fn comes_early<T>(
    server: &Server,
    file: &Path,
    work: impl Future<Output = T>,
) -> (bool, T) {
    let file = file.to_owned();
    let earlier = server.held.changing(move || {
        std::thread::sleep(Duration::from_millis(300));
        file.exists()
    });
    let (seen, done) = tokio::join!(earlier, work);
    (seen.expect("it ends"), done)
}

/// A free port of this host, where the test answers, and a login there without TLS.
pub async fn listening() -> (TcpListener, Connection) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("it listens").port();
    let options = vec![("sslmode".into(), "disable".into())];
    let (host, user) = ("127.0.0.1".into(), "boss".into());
    (listener, Connection { host, port, user, options, ..Connection::default() })
}

/// A login at a server that refuses each one with this SQLSTATE.
pub async fn refusing(code: &str) -> Connection {
    let (listener, connection) = listening().await;
    let no = fatal(code);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            assert!(client.read(&mut [0; 1024]).await.expect("it asks") > 0);
            client.write_all(&no).await.expect("it waits for that");
        }
    });
    connection
}

/// A login at a server that answers each question with one row, of these values; an empty one is null.
pub async fn answering(answer: impl Fn(&str) -> Vec<String> + Send + 'static) -> Connection {
    serving(move |asked| answer(asked).into_iter().map(|value| ("x", value)).collect()).await
}

/// The same, with the names of the columns.
pub async fn serving(
    answer: impl Fn(&str) -> Vec<(&'static str, String)> + Send + 'static,
) -> Connection {
    let (listener, connection) = listening().await;
    let answer = Arc::new(Mutex::new(answer));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, answer.clone()));
        }
    });
    connection
}

/// Answers one client; others may be connected meanwhile.
async fn serve(
    mut client: TcpStream,
    answer: Arc<Mutex<impl Fn(&str) -> Vec<(&'static str, String)>>>,
) {
    let (mut packet, mut is_in) = ([0; 4096], false);
    while let Ok(length @ 1..) = client.read(&mut packet).await {
        let asked = String::from_utf8_lossy(&packet[..length]);
        let mut said = match is_in {
            true => row(&answer.lock().expect("no answer panics")(&asked)),
            false => message(b'R', &[0; 4]),
        };
        said.extend(message(b'Z', b"I"));
        client.write_all(&said).await.ok();
        is_in = true;
    }
}

/// A login at a primary of version 16 on this timeline, or at a standby that streams it: it answers each question with
/// its facts.
pub async fn telling(in_recovery: bool, timeline: u32) -> Connection {
    serving(move |_| facts(in_recovery, timeline)).await
}

/// The facts of such a server, by the names of their columns.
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

/// The message by which a server refuses a client, with this SQLSTATE.
pub fn fatal(code: &str) -> Vec<u8> {
    message(b'E', format!("SFATAL\0C{code}\0Mno\0\0").as_bytes())
}

/// A message of PostgreSQL's protocol.
fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut message = vec![kind];
    message.extend((body.len() as u32 + 4).to_be_bytes());
    message.extend(body);
    message
}

/// The result of a question: its columns, one row of texts, and its end.
fn row(values: &[(&str, String)]) -> Vec<u8> {
    let count = (values.len() as u16).to_be_bytes();
    let (mut columns, mut cells) = (count.to_vec(), count.to_vec());
    for (name, value) in values {
        // Its name, its table and number there, the type (text) with size and modifier, and the format.
        columns.extend(name.as_bytes());
        columns.extend(b"\0\0\0\0\0\0\0\0\0\0\x19\xff\xff\xff\xff\xff\xff\0\0");
        let length = if value.is_empty() { -1 } else { value.len() as i32 };
        cells.extend(length.to_be_bytes());
        cells.extend(value.as_bytes());
    }
    [message(b'T', &columns), message(b'D', &cells), message(b'C', b"SELECT 1\0")].concat()
}

/// The script of a `pg_controldata` that shows a cluster in this state.
pub fn control_data(state: &str) -> String {
    format!("cat <<'END'\nDatabase cluster state: {state}\n{CONTROL}\nEND")
}

/// Puts the beginning of a segment of the first timeline into pg_wal, by which it counts as written; returns its name.
pub fn write_segment(server: &Server, number: u64) -> String {
    let (bytes, mut head) = (16_u32 << 20, [0; HEAD_BYTES]);
    let begin = number * u64::from(bytes);
    head[8..16].copy_from_slice(&begin.to_ne_bytes());
    head[32..36].copy_from_slice(&bytes.to_ne_bytes());
    let name = file_name(1, Lsn(begin), bytes.into());
    std::fs::write(server.data_dir.join("pg_wal").join(&name), head).expect("written");
    name
}

/// A server whose programs are these shell scripts, by their names.
pub fn with_programs(dir: &Path, scripts: &[(&str, &str)]) -> Server {
    scripts.iter().for_each(|(name, script)| install(dir, name, script));
    Server { bin_dir: dir.join("bin"), ..Server::example(dir) }
}

/// Puts this shell script in the place of a program, in the directory `bin` of this one.
pub fn install(dir: &Path, name: &str, script: &str) {
    let draft = dir.join("draft");
    std::fs::write(&draft, format!("#!/bin/sh\n{script}\n")).expect("written");
    // A file that this process has written may still be open in a child of another test.
    let mut install = Command::new("install");
    let installed = install.args(["-D", "-m", "755"]).arg(draft).arg(dir.join("bin").join(name));
    assert!(installed.status().is_ok_and(|status| status.success()));
}

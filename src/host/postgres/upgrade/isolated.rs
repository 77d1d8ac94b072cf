//! Runs the old or the new cluster in binary upgrade mode, with only a private Unix socket.
use std::time::Duration;

use surus_pure::postgres::format::log_line::{OTHER, parse};
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::shell_word;

use super::{NewCluster, PORT};
use crate::log::redact::redact;
use crate::postgres::client::session::Session;
use crate::postgres::process::command::Program;
use crate::postgres::{Connection, Server};

const LOG_FILE: &str = "surus_upgrade.log";
/// The most lines of the server's log that an error quotes.
const LOG_LINES_MAX: usize = 8;
/// The parts of the log lines that a successful start has too.
const ROUTINE: [&str; 5] = [
    "starting PostgreSQL",
    "listening on",
    "database system is shut down",
    "background workers",
    "Consider increasing the configuration parameter",
];
/// The timeout of a login or statement. These sessions only read or write catalogs.
const SESSION_TIMEOUT: Duration = Duration::from_secs(120);
/// The first version with login event triggers, and with the parameter that disables them.
const LOGIN_TRIGGERS_FROM: u32 = 17;
/// Replaces pg_ctl's limit of 60 s. The caller ends a start or a stop that stands still.
const PG_CTL_TIMEOUT_S: &str = "86400";

/// Returns the options with which `server` runs no subscription, job scheduler or event trigger.
/// Binary upgrade mode does not prevent these. In the new cluster, they would write to the files
/// that it shares with the old one. In the old cluster, they would commit what the reserve lacks.
pub(super) async fn idle_options(server: &Server) -> Result<String, Problem> {
    let mut options = String::from("--max_worker_processes=0 --max_logical_replication_workers=0");
    if server.major().await? >= LOGIN_TRIGGERS_FROM {
        options.push_str(" --event_triggers=off");
    }
    Ok(options)
}

/// Returns a command for pg_ctl, or for a program that runs it.
pub(super) fn patient_tool(server: &Server, name: &str) -> Program {
    server.tool(name).env("PGCTLTIMEOUT", PG_CTL_TIMEOUT_S)
}

impl NewCluster {
    /// Starts `server` with additional `options`. An error quotes the server's log.
    pub(super) async fn start(&self, server: &Server, options: &[String]) -> Result<(), Problem> {
        let (files, log) = (server.files(), self.new.data_dir.join(LOG_FILE));
        files.remove(&log)?;
        let sockets = self.new.connection.host.replace('"', "\"\"");
        let own = [
            format!("-b -p {PORT} --listen_addresses="),
            idle_options(server).await?,
            shell_word(&format!("--unix_socket_directories=\"{sockets}\"")),
            "--unix_socket_permissions=0700 --synchronous_standby_names=".into(),
            "--logging_collector=off --log_destination=stderr --log_min_messages=warning".into(),
            "--lc_messages=C".into(),
        ];
        // pg_ctl passes the options to a shell.
        let all: Vec<String> =
            own.into_iter().chain(options.iter().map(|it| shell_word(it))).collect();
        let pg_ctl = patient_tool(server, "pg_ctl").args(["start", "--wait", "-o", &all.join(" ")]);
        let pg_ctl = pg_ctl.arg("-D").arg(&server.data_dir).arg("--log").arg(&log);
        let Err(problem) = pg_ctl.allow_background_processes().run().await else { return Ok(()) };
        let causes = causes(&files.read(&log).ok().flatten().unwrap_or_default());
        // The operator must correct the original of a file, not its copy.
        let [copy, original] = [&self.new, &self.old].map(|it| it.data_dir.to_string_lossy());
        let causes = causes.replace(&*copy, &original);
        Err(if causes.is_empty() { problem } else { causes.into() })
    }

    pub(super) async fn stop(&self, server: &Server) -> Result<(), Problem> {
        let pg_ctl = patient_tool(server, "pg_ctl").args(["stop", "--wait", "--mode=fast", "-D"]);
        pg_ctl.arg(&server.data_dir).run().await?;
        server.files().remove(&self.new.data_dir.join(LOG_FILE))
    }
}

/// Opens a session with another database of the same server.
pub(super) async fn session(to: &Connection, database: &str) -> Result<Session, Problem> {
    let to = Connection { database: database.to_owned(), ..to.clone() };
    let opened = Session::open_patiently(&to, "Surus upgrade", SESSION_TIMEOUT).await;
    opened.map_err(|refusal| problem!("database {database}: {}", Problem::from(refusal)))
}

/// Returns the first column of each row.
pub(super) async fn column(session: &Session, query: &str) -> Result<Vec<String>, Problem> {
    let rows = session.rows(query).await?;
    Ok(rows.iter().filter_map(|row| row.get(0)).map(str::to_owned).collect())
}

/// Returns the last messages in the log of a server that did not start.
fn causes(log: &str) -> String {
    let messages = log.lines().filter_map(parse).filter(|it| it.level != OTHER).map(|it| it.text);
    let messages = messages.filter(|message| !ROUTINE.iter().any(|it| message.contains(it)));
    let messages: Vec<String> = messages.filter_map(redact).collect();
    messages[messages.len().saturating_sub(LOG_LINES_MAX)..].join("; ")
}

//! The copier's sessions at the source, and the facts that it reads there.
use std::path::PathBuf;
use std::time::Duration;

use tokio_postgres::Row;
use tokio_postgres::types::{FromSqlOwned, ToSql};

use crate::postgres::Connection;
use crate::postgres::client::error::{Refusal, describe_error};
use crate::postgres::client::session::Session;
use surus_pure::config::Secret;
use surus_pure::postgres::delta::baseline::SourceFacts;
use surus_pure::postgres::delta::control_file;
use surus_pure::postgres::delta::page::PAGE_BYTES;
use surus_pure::postgres::delta::protocol::Request;
use surus_pure::postgres::version::has_known_formats;
use surus_pure::postgres::wal::timeline_history;
use surus_pure::problem::{Problem, ResultExt, problem};

const APPLICATION_NAME: &str = "surus delta";

/// SQL_ASCII turns off the conversion of file names. The keepalives make the source release the
/// slot and the backup if this host fails. The statement returns the server's start time.
const SESSION_SETUP: &str = "SET client_encoding = 'SQL_ASCII'; SET tcp_keepalives_idle = 30; \
    SET tcp_keepalives_interval = 10; SET tcp_keepalives_count = 6; \
    SELECT pg_postmaster_start_time()";

const SERVER: &str = "SELECT current_setting('server_version_num')::int / 10000, \
    system_identifier::text, catalog_version_no::text, data_page_checksum_version <> 0, \
    database_block_size, blocks_per_segment, bytes_per_wal_segment, \
    current_setting('data_directory_mode') = '0750', current_setting('data_directory'), \
    pg_is_in_recovery(), pg_read_binary_file('postmaster.pid'), \
    coalesce(current_setting('idle_replication_slot_timeout', true), '0') <> '0', pg_control_version \
    FROM pg_control_system(), pg_control_init()";

/// The current timeline, which the latest checkpoint does not show directly after a switch.
const TIMELINE: &str = "SELECT CASE WHEN pg_is_in_recovery() \
    THEN greatest(timeline_id, min_recovery_end_timeline) \
    ELSE ('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::int END, \
    current_setting('wal_log_hints')::bool FROM pg_control_checkpoint(), pg_control_recovery()";

/// The number of times that `pg_control` is read until its CRC is right, and the pause in between.
const CONTROL_FILE_READS: u32 = 50;
const CONTROL_FILE_PAUSE: Duration = Duration::from_millis(20);

/// The login at one particular run of the source server.
#[derive(Clone)]
pub(super) struct Address {
    connection: Connection,
    start_time: Option<String>,
}

/// The facts about the source that do not change during an attempt.
#[derive(Default)]
pub(super) struct ServerFacts {
    pub major: u32,
    /// Whether the copier can interpret the source's pages and its checksum setting.
    has_known_formats: bool,
    pub system_identifier: String,
    pub catalog_version: String,
    pub checksums: bool,
    /// `None` if the block size is not the usual one.
    pub blocks_per_segment: Option<u32>,
    pub wal_segment_bytes: u64,
    pub has_group_access: bool,
    pub data_dir: PathBuf,
    pub is_standby: bool,
    /// The contents of `postmaster.pid`.
    pub lock_file: Vec<u8>,
    /// Whether `idle_replication_slot_timeout` is set.
    pub expires_idle_slots: bool,
}

/// The control session. PostgreSQL drops its temporary slot if any of its statements fails.
pub(super) struct Source {
    pub session: Session,
    pub address: Address,
    pub server: ServerFacts,
}

impl Address {
    /// Opens a further session, and checks that a proxy or a restart has not changed the server.
    pub async fn connect(&self) -> Result<Session, Refusal> {
        let (session, start_time) = connect(&self.connection).await?;
        if start_time != self.start_time {
            return Err(Refusal::Denied(problem!(
                "the source {}:{} has restarted since the backup began, or the address leads to \
                 another server; if it is a load balancer, use the address of a single server",
                self.connection.host,
                self.connection.port
            )));
        }
        Ok(session)
    }
}

async fn connect(to: &Connection) -> Result<(Session, Option<String>), Refusal> {
    let session = Session::open_with_retries(to, APPLICATION_NAME).await?;
    let start_time = session.value(SESSION_SETUP).await.map_err(Refusal::Failed)?;
    Ok((session, start_time))
}

impl ServerFacts {
    /// Returns the name of this cluster's directory in a tablespace location.
    pub fn tablespace_dir(&self) -> String {
        format!("PG_{}_{}", self.major, self.catalog_version)
    }

    fn from_row(row: &Row) -> Result<ServerFacts, Problem> {
        let number = |index| column::<i32>(row, index).map(i32::unsigned_abs);
        Ok(ServerFacts {
            major: number(0)?,
            has_known_formats: has_known_formats(number(0)?, number(12)?, parsed(row, 2)?),
            // SQL shows the unsigned identifier as a signed number.
            system_identifier: parsed::<i64>(row, 1)?.cast_unsigned().to_string(),
            catalog_version: parsed::<u32>(row, 2)?.to_string(),
            checksums: column(row, 3)?,
            blocks_per_segment: (number(4)? as usize == PAGE_BYTES).then_some(number(5)?),
            wal_segment_bytes: number(6)?.into(),
            has_group_access: column(row, 7)?,
            data_dir: column::<String>(row, 8)?.into(),
            is_standby: column(row, 9)?,
            lock_file: column(row, 10)?,
            expires_idle_slots: column(row, 11)?,
        })
    }
}

impl Source {
    pub async fn open(request: &Request) -> Result<Source, Problem> {
        let login = request.source.clone();
        let connection = Connection {
            host: login.host,
            port: login.port,
            user: login.user,
            password: login.password.map(Secret),
            database: login.database,
            options: login.options,
            ..Connection::default()
        };
        let (session, start_time) = connect(&connection).await.map_err(|refusal| {
            let (user, problem) = (&connection.user, Problem::from(refusal));
            problem!(
                "could not connect to the source: {problem}; the delta method needs a superuser \
                 login, so check that the source is running and admits \"{user}\" from this host"
            )
        })?;
        let address = Address { connection, start_time };
        let mut source = Source { session, address, server: ServerFacts::default() };
        source.server = ServerFacts::from_row(&source.row(SERVER, &[]).await?)?;
        let ServerFacts { major, system_identifier: found, .. } = &source.server;
        if !source.server.has_known_formats {
            return Err(problem!(
                "the source runs a build of PostgreSQL {major} whose file formats the delta copy \
                 does not support; use the method basebackup, or upgrade Surus"
            ));
        }
        match &request.system_identifier {
            Some(expected) if expected != found => Err(problem!(
                "the source has the system identifier {found}, but this cluster has {expected}; \
                 check the source's address"
            )),
            _ => Ok(source),
        }
    }

    /// Runs a statement that returns one row.
    pub async fn row(&self, sql: &str, values: &[&(dyn ToSql + Sync)]) -> Result<Row, Problem> {
        self.session.client().query_one(sql, values).await.map_err(|error| failed(&error))
    }

    async fn read(&self, path: &str) -> Result<Option<Vec<u8>>, Problem> {
        column(&self.row("SELECT pg_read_binary_file($1, 0, 1048576, true)", &[&path]).await?, 0)
    }

    /// Reads `pg_control` until its CRC is right. A read is not atomic with the server's writes.
    pub async fn control_file(&self) -> Result<Vec<u8>, Problem> {
        for _ in 0..CONTROL_FILE_READS {
            match self.read(control_file::PATH).await? {
                Some(file) if control_file::is_intact(&file) => return Ok(file),
                _ => tokio::time::sleep(CONTROL_FILE_PAUSE).await,
            }
        }
        Err("the source's global/pg_control has a wrong checksum; check its storage".into())
    }

    /// Returns the facts for comparison with a baseline, or `None` if the source lacks the history
    /// file of its timeline.
    pub async fn facts(&self) -> Result<Option<SourceFacts>, Problem> {
        let row = self.row(TIMELINE, &[]).await?;
        let timeline = column::<i32>(&row, 0)?.cast_unsigned();
        let history = match self.read(&format!("pg_wal/{timeline:08X}.history")).await? {
            Some(file) => timeline_history::parse(&String::from_utf8_lossy(&file))?,
            None if timeline == 1 => Vec::new(),
            None => return Ok(None),
        };
        let primary_logs_hints = control_file::logs_hints(&self.control_file().await?);
        Ok(Some(SourceFacts {
            system_identifier: self.server.system_identifier.clone(),
            catalog_version: self.server.catalog_version.clone(),
            checksums: self.server.checksums,
            wal_log_hints: column::<bool>(&row, 1)? && primary_logs_hints,
            timeline,
            history,
        }))
    }
}

pub(super) fn column<T: FromSqlOwned>(row: &Row, index: usize) -> Result<T, Problem> {
    row.try_get(index).map_err(|error| failed(&error))
}

/// Parses a text column.
pub(super) fn parsed<T>(row: &Row, index: usize) -> Result<T, Problem>
where
    T: std::str::FromStr<Err: std::fmt::Display>,
{
    column::<String>(row, index)?.parse().context("unexpected answer from the source")
}

/// Returns the error for a failed statement of the control session.
pub(super) fn failed(error: &tokio_postgres::Error) -> Problem {
    let is_fatal = error.as_db_error().is_some_and(|error| error.code().code().starts_with("57P"));
    if error.is_closed() || is_fatal {
        return session_ended();
    }
    problem!("a statement failed on the source: {}", describe_error(error))
}

/// Returns the error for the loss of the control session. PostgreSQL invalidates a slot that is in
/// use by terminating its session.
pub(super) fn session_ended() -> Problem {
    "the backup's session at the source has ended: the source stopped or became unreachable, or it \
     invalidated the copy's replication slot; check its log, and raise max_slot_wal_keep_size or \
     idle_replication_slot_timeout, whichever it names"
        .into()
}

//! Exports the rows that lost commits wrote, from the restored data of `restore --lost`.
//! [`surus_pure::cluster::diverged_wal::lost_rows`] has the rules.
use std::fs;
use std::path::{Path, PathBuf};

use crate::os::procfs::blocking;
use crate::postgres::client::bytes;
use crate::postgres::client::relations::readable;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::{Connection, Server};
use crate::progress::RunningStep;
use surus_pure::cluster::diverged_wal::lost_rows::{
    INDEX, Lost, LostRows, NEVER_EXPORTED, Transactions,
};
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::problem::{Problem, ResultExt};

const UNFINISHED: &str = "unfinished.csv";
/// The most entries in each list of the result, which is replicated.
const LISTED_MAX: usize = 50;

/// Selects unambiguous output formats, and limits the wait for the locks of prepared transactions.
const SETTINGS: &str = "SET DateStyle = ISO; SET IntervalStyle = postgres; \
    SET extra_float_digits = 3; SET lock_timeout = '10s'";
const TABLES: &str = "pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE relkind = 'r' AND relpersistence = 'p' AND c.oid >= 16384 ORDER BY nspname, relname";
/// Detects a wraparound, after which a frozen row's `xmin` can equal a lost transaction's ID.
const HAS_WRAPPED: &str = "SELECT txid_snapshot_xmax(txid_current_snapshot()) > 4294967295";

/// Precondition: the isolated server has finished its recovery of `timeline`. A repetition returns
/// the earlier result, because the staged WAL may be gone.
pub(super) async fn export(
    server: &Server,
    (id, timeline): (u64, u32),
    lost: Lost,
) -> Result<LostRows, Problem> {
    let (creator, name) = (server.clone(), format!("rows-of-timeline-{timeline}-{id}"));
    let dir = blocking(move || creator.create_export_dir(&name)).await??;
    let index = dir.join(INDEX);
    let mut rows = match server.files().read(&index)? {
        Some(text) => serde_json::from_str(&text).context(index.display())?,
        None => {
            let transactions = server.staged_transactions(timeline, lost).await?;
            let rows = LostRows { directory: dir.display().to_string(), ..LostRows::default() };
            let export = Export { server, dir, transactions, rows };
            let rows = export.all_databases().await?;
            let text = serde_json::to_string_pretty(&rows).context("could not encode the list")?;
            server.files().write_private(&index, &text)?;
            rows
        }
    };
    rows.tables.truncate(LISTED_MAX);
    if rows.not_exported.len() > LISTED_MAX {
        rows.not_exported.truncate(LISTED_MAX);
        rows.not_exported.push(format!("more, which {INDEX} lists"));
    }
    Ok(rows)
}

struct Export<'a> {
    server: &'a Server,
    dir: PathBuf,
    transactions: Transactions,
    rows: LostRows,
}

impl Export<'_> {
    async fn all_databases(mut self) -> Result<LostRows, Problem> {
        let shared = self.session(&self.server.connection.database).await?;
        self.rows.not_exported.push(NEVER_EXPORTED.into());
        let prepared = format!(
            "SELECT {} FROM pg_prepared_xacts WHERE transaction = ANY ({}::xid[]) ORDER BY 1",
            bytes::of("quote_literal(gid)"),
            literal(&self.transactions.prepared())
        );
        for gid in column(&shared, &prepared).await? {
            let text = format!("the transaction {gid}, which was prepared but not committed");
            self.rows.not_exported.push(text);
        }
        if shared.value(HAS_WRAPPED).await?.as_deref() == Some("t") {
            let text = "transaction IDs have wrapped around, so a file can also contain a frozen \
                        row that had the same ID earlier";
            self.rows.warnings.push(text.into());
        }
        let names = format!(
            "SELECT {} FROM pg_database WHERE datname <> 'template0' AND datconnlimit <> -2 \
             ORDER BY datname",
            bytes::of("datname")
        );
        let step = RunningStep::begin(Step::Restore);
        for database in column(&shared, &names).await? {
            match self.session(&database).await {
                Ok(session) => self.database(&session, &database, &step).await?,
                Err(why) => self.rows.not_exported.push(format!("the database {database}: {why}")),
            }
        }
        Ok(self.rows)
    }

    async fn session(&self, database: &str) -> Result<Session, Problem> {
        let to = Connection { database: database.into(), ..self.server.connection.clone() };
        Ok(Session::open_without_timeout(&to, "Surus restore").await?)
    }

    async fn database(
        &mut self,
        session: &Session,
        database: &str,
        step: &RunningStep,
    ) -> Result<(), Problem> {
        let xids = literal(&self.transactions.committed());
        session.run(&format!("{SETTINGS}; SET surus.lost = {xids}")).await?;
        let name = readable("format('%I.%I', nspname, relname)");
        let tables = session.rows(&format!("SELECT c.oid, {name} FROM {TABLES}")).await?;
        let unfinished = self.dir.join(UNFINISHED);
        for (done, row) in (0..).zip(&tables) {
            step.observe(Measure::of_share(done, tables.len() as u64));
            let (oid, table) = (row.get(0).unwrap_or("0"), row.get(1).map(bytes::text));
            let table = table.unwrap_or_default();
            // COPY creates a world-readable file, but keeps the mode of an existing file.
            if !self.server.files().exists(&unfinished)? {
                self.server.files().write_private(&unfinished, "")?;
            }
            match copy(session, oid, &unfinished).await {
                Ok(0) => {}
                Ok(rows) => {
                    let file = self.dir.join(self.rows.add(database, &table, rows));
                    let (server, from) = (self.server.clone(), unfinished.clone());
                    blocking(move || keep(&server, &from, &file)).await??;
                }
                Err(problem) if session.is_closed() => return Err(problem),
                Err(why) => self.rows.not_exported.push(format!("{table} in {database}: {why}")),
            }
        }
        self.server.files().remove(&unfinished)
    }
}

/// Writes the lost rows of the table `oid` in the database's encoding, and returns their number.
/// The server builds the statement, because a name need not be valid in the session's encoding.
async fn copy(session: &Session, oid: &str, file: &Path) -> Result<u64, Problem> {
    let statement = "COPY (SELECT * FROM ONLY %s WHERE xmin IN \
                     (SELECT unnest(current_setting('surus.lost')::xid[]))) \
                     TO %L (FORMAT csv, HEADER, ENCODING %L)";
    let block = format!(
        "DECLARE copied bigint; BEGIN \
         EXECUTE format({}, {}::regclass, {}, getdatabaseencoding()); \
         GET DIAGNOSTICS copied = ROW_COUNT; \
         PERFORM set_config('surus.copied', copied::text, false); END",
        literal(statement),
        literal(oid),
        literal(&file.display().to_string())
    );
    let count = session.value(&format!("DO {}; SHOW surus.copied", literal(&block))).await?;
    count.and_then(|it| it.parse().ok()).ok_or_else(|| "PostgreSQL did not count the rows".into())
}

/// Flushes and renames a finished file. The directory is flushed when the index is written.
fn keep(server: &Server, from: &Path, to: &Path) -> Result<(), Problem> {
    let kept = server.files().as_postgres_user(|| {
        fs::File::open(from)?.sync_all()?;
        fs::rename(from, to)
    });
    kept.context(format_args!("could not write {}", to.display()))
}

async fn column(session: &Session, query: &str) -> Result<Vec<String>, Problem> {
    Ok(session.rows(query).await?.iter().filter_map(|row| row.get(0)).map(bytes::text).collect())
}

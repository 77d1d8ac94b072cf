//! Examines the restored data of `--before-drop`: counts the rows, and derives the export.
use std::rc::Rc;

use crate::node::state::context::NodeContext;
use crate::postgres::client::dependents::{self, Loss};
use crate::postgres::client::relations;
use crate::postgres::client::session::{Session, identifier, literal};
use crate::postgres::{Connection, Server};

use surus_pure::cluster::cutover::purpose::{BeforeDrop, FoundTable};
use surus_pure::postgres::drops::classify::{DropCommit, Fate};
use surus_pure::postgres::drops::export::{self, Source};
use surus_pure::problem::{Problem, ResultExt};
use surus_pure::quoting::CommandLine;

/// The most objects in each list of the result, which is replicated.
const LISTED_MAX: usize = 50;
const EXPORT_SCRIPT: &str = "export.sh";
/// Longer commands are written to a script.
const COMMAND_BYTES_MAX: usize = 8192;

/// Precondition: the isolated server has finished its recovery.
pub(super) async fn examine(
    context: &Rc<NodeContext>,
    wanted: &BeforeDrop,
) -> Result<FoundTable, Problem> {
    let server = context.server()?;
    let record = server.data().restore_record()?.ok_or("the record of the restore is missing")?;
    let commit = wanted.commit_at(record.stop).ok_or_else(|| wanted.no_match())?;
    let shared = relations::session(&server, &server.connection.database).await?;
    let database = relations::databases(&shared).await?.remove(&commit.database);
    let database = database.ok_or_else(|| wanted.no_match())?;
    let to = Connection { database, ..server.connection.clone() };
    let session = Session::open_with_retries(&to, "Surus restore").await?;
    let later = wanted.candidates.iter().skip(record.stop.candidate + 1);
    let own = wanted.candidates.iter().filter(|it| it.database == commit.database);
    let catalog = relations::read(&session, own.flat_map(DropCommit::relations)).await?;
    let (oid, table, change) =
        commit.victim(&catalog, &wanted.table).ok_or_else(|| wanted.no_match())?;
    roll_back_prepared(&session, commit.xid).await?;
    // Another prepared transaction would keep its locks forever.
    session.run("SET lock_timeout = '10s'").await?;
    let name = format!("{}.{}", identifier(&table.schema), identifier(&table.name));
    let count = session.value(&format!("SELECT count(*) FROM {name}")).await;
    let rows = count.context("could not count the rows")?.and_then(|it| it.parse().ok());
    let loss = match change {
        Fate::Dropped => Loss::Drop,
        Fate::Truncated => Loss::Truncation { locked: &commit.truncated, files: &commit.files },
    };
    let mut lost = dependents::of(&session, oid, loss).await?;
    let others = commit.victims(&catalog).into_iter().filter(|it| !lost.relations.contains(&it.0));
    lost.not_exported.extend(others.map(|(_, other, _)| format!("table {}", other.qualified)));
    let source = Source { host: &to.host, port: to.port, user: &to.user, database: &to.database };
    let file = export::file_name(&table.name);
    let may_match = |it: &&DropCommit| {
        !it.looks_like_rewrite
            && (it.database != commit.database || it.may_affect(&catalog, &wanted.table))
    };
    Ok(FoundTable {
        table: table.qualified.clone(),
        change,
        commit: commit.into(),
        rows: rows.ok_or("PostgreSQL did not count the rows")?,
        dependents: shortened(lost.exported),
        not_exported: shortened(lost.not_exported),
        export: bounded(&server, export::commands(source, change, &lost.objects, &file))?,
        file,
        later: later.filter(may_match).map(Into::into).collect(),
        database: to.database,
    })
}

/// If the commit was a COMMIT PREPARED, its transaction has survived and still locks the table.
async fn roll_back_prepared(session: &Session, xid: u32) -> Result<(), Problem> {
    let query = format!("SELECT gid FROM pg_prepared_xacts WHERE transaction::text = '{xid}'");
    match session.value(&query).await? {
        Some(gid) => session.run(&format!("ROLLBACK PREPARED {}", literal(&gid))).await.map(drop),
        None => Ok(()),
    }
}

fn shortened(mut list: Vec<String>) -> Vec<String> {
    if list.len() > LISTED_MAX {
        let more = list.split_off(LISTED_MAX).len();
        list.push(format!("{more} more"));
    }
    list
}

fn bounded(server: &Server, commands: Vec<String>) -> Result<Vec<String>, Problem> {
    let text = commands.join("\n") + "\n";
    if text.len() <= COMMAND_BYTES_MAX {
        return Ok(commands);
    }
    let path = server.state_dir.join(EXPORT_SCRIPT);
    server.files().write_private(&path, &text)?;
    Ok(vec![CommandLine::new("sh").flags("-e").operand(path.display()).to_string()])
}

//! Finds the obstacles to a major upgrade on one member, while its server keeps running.
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use surus_pure::postgres::version::MANAGED;
use surus_pure::problem::{Problem, ResultExt, problem};
use tokio::sync::Mutex;

use super::{NewCluster, PORT, settings};
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::provision::initdb::script_dsn;
use crate::postgres::{Server, TOOL_TIMEOUT};

/// The suffix of the scratch data directory.
const SCRATCH: &str = "upgrade-check";
const DUMP_TIMEOUT: Duration = Duration::from_secs(1800);

/// Each row is an obstacle that exists only on the primary.
const PRIMARY_QUERY: &str = "\
    SELECT pg_catalog.format('the transaction %L is prepared; commit it or roll it back', gid) \
    FROM pg_catalog.pg_prepared_xacts \
    UNION ALL SELECT pg_catalog.format(CASE WHEN version < 170000 \
        THEN 'pg_upgrade keeps logical slots only from version 17 on; drop the slot %s' \
        ELSE 'the logical slot %s has no consumer that could read its last changes; start the \
        consumer or drop the slot' END, slot_name) \
    FROM pg_catalog.pg_replication_slots, \
        CAST(pg_catalog.current_setting('server_version_num') AS int) version \
    WHERE slot_type = 'logical' AND NOT temporary AND (version < 170000 OR NOT active) \
    UNION ALL SELECT 'PostgreSQL 17.0 to 17.5 cannot be upgraded while max_slot_wal_keep_size is \
        set; set it to -1, or install a later minor version' \
    WHERE pg_catalog.current_setting('server_version_num')::int BETWEEN 170000 AND 170005 \
        AND pg_catalog.current_setting('max_slot_wal_keep_size') <> '-1'";

const NO_SOCKET: &str = "`pg_upgrade --check` was not run, because the server has no Unix socket; \
    pg_upgrade makes these checks after the primary has stopped";

/// The response to `POST /check-upgrade`.
#[derive(Default, Serialize)]
pub(crate) struct Findings {
    /// Every reason why the upgrade would fail.
    obstacles: Vec<Problem>,
    warnings: Vec<&'static str>,
}

impl From<Problem> for Findings {
    fn from(problem: Problem) -> Findings {
        Findings { obstacles: vec![problem], ..Findings::default() }
    }
}

/// Checks whether this member could be upgraded to version `major`. The checks use a scratch data
/// directory, which is deleted afterwards.
pub(crate) async fn check(
    server: Server,
    major: u32,
    bin_dir: Result<PathBuf, Problem>,
) -> Findings {
    static SCRATCH_DIR: Mutex<()> = Mutex::const_new(());
    let _exclusive = SCRATCH_DIR.lock().await;
    let (is_primary, mut found) = match of_server(&server).await {
        Ok((is_primary, obstacles)) => (is_primary, Findings { obstacles, ..Findings::default() }),
        Err(problem) => return problem!("could not check the server: {problem}").into(),
    };
    if !MANAGED.contains(&major) {
        found.obstacles.push(problem!("this version of Surus does not support PostgreSQL {major}"));
    }
    match async { NewCluster::of(server, (major, bin_dir?), SCRATCH.into()).await }.await {
        Err(problem) => found.obstacles.push(problem),
        Ok(scratch) => {
            scratch.try_upgrade(is_primary, &mut found).await;
            found.obstacles.extend(scratch.discard().await.err());
        }
    }
    found
}

/// Returns whether the server is the primary, and the obstacles that need no new binaries.
async fn of_server(server: &Server) -> Result<(bool, Vec<Problem>), Problem> {
    let session = server.session("Surus upgrade").await?;
    if session.value("SELECT pg_catalog.pg_is_in_recovery()").await?.as_deref() != Some("f") {
        return Ok((false, Vec::new()));
    }
    let rows = session.rows(PRIMARY_QUERY).await?;
    let mut found: Vec<Problem> = rows.iter().filter_map(|row| Some(row.get(0)?.into())).collect();
    let (user, superuser) = (&server.connection.user, settings::read(server).await?.superuser);
    if *user != superuser {
        found.push(problem!(
            "pg_upgrade must connect as {superuser}, but Surus's superuser is {user}; change \
             postgresql.authentication.superuser"
        ));
    }
    let (files, real) = (server.files(), server.data_dir().await?);
    let device =
        |dir| files.at(dir, || std::fs::metadata(dir)).map(|it| it.dev()).context(real.display());
    if device(&real)? != device(real.parent().unwrap_or(&real))? {
        found.push(problem!(
            "{} is a mount point, so its files cannot be linked into a sibling directory; move \
             the data into a subdirectory",
            real.display()
        ));
    }
    let outside = external_dirs(files, &real, None)?;
    found.extend(outside.iter().filter(|it| it.target.starts_with(&real)).map(|it| {
        problem!("{} is inside the data directory; move it elsewhere", it.target.display())
    }));
    Ok((true, found))
}

impl NewCluster {
    async fn try_upgrade(&self, is_primary: bool, found: &mut Findings) {
        if let Err(problem) = self.initialize().await {
            return found.obstacles.push(problem);
        }
        found.obstacles.extend(self.check_parameters().await.err());
        if is_primary {
            match self.check_with_pg_upgrade().await {
                Ok(has_run) => found.warnings.extend((!has_run).then_some(NO_SOCKET)),
                Err(problem) => found.obstacles.push(problem),
            }
        }
        found.obstacles.extend(self.restore_schema().await.err());
    }

    /// Checks that the new version reads the old configuration files.
    async fn check_parameters(&self) -> Result<(), Problem> {
        let (files, name) = (self.old.files(), "postgresql.auto.conf");
        let auto = self.new.data_dir.join(name);
        files.write(&auto, &files.read(&self.old.data_dir.join(name))?.unwrap_or_default())?;
        let program = self.new.tool("postgres").args(["-C", "port", "-D"]).arg(&self.new.data_dir);
        let output = program
            .arg(format!("--config_file={}", self.old.conf().conf_file().display()))
            .arg(format!("--data_directory={}", self.new.data_dir.display()))
            .timeout(TOOL_TIMEOUT)
            .run_any(&mut |_, _| true)
            .await?;
        files.write(&auto, "")?;
        let messages = output.tail.iter().filter_map(|line| Some(line.split_once(":  ")?.1));
        let messages: Vec<&str> = messages.filter(|it| !it.ends_with("contains errors")).collect();
        match (output.code, messages.is_empty()) {
            (0, _) => Ok(()),
            (_, true) => Err(output.failure("postgres")),
            (_, false) => {
                Err(problem!("the new version rejects a setting: {}", messages.join("; ")))
            }
        }
    }

    /// Restores the schema as pg_upgrade would. `pg_upgrade --check` misses some causes that make
    /// this step fail, such as a catalog change in a later minor version of the old server.
    async fn restore_schema(&self) -> Result<(), Problem> {
        let (dir, new) = (&self.new.data_dir, &self.new);
        let (dump, log) = (dir.join("schema.sql"), dir.join("server.log"));
        let dsn = script_dsn(&self.old.script_connection().await?);
        let pg_dumpall = self.with_password(new.tool("pg_dumpall")).args(["--dbname", &dsn]);
        let options =
            ["--binary-upgrade", "--schema-only", "--no-tablespaces", "--no-role-passwords"];
        let pg_dumpall = pg_dumpall.args(options).args(["--quote-all-identifiers", "--no-sync"]);
        pg_dumpall.arg("--file").arg(&dump).timeout(DUMP_TIMEOUT).run().await?;
        // The server resolves the socket directory in its data directory.
        let options = format!("-b -F -p {PORT} -c listen_addresses= -k .");
        let pg_ctl = new.tool("pg_ctl").args(["start", "--wait", "-o", &options, "-D"]).arg(dir);
        if let Err(problem) = pg_ctl.arg("--log").arg(&log).allow_background_processes().run().await
        {
            let causes = self.report(&log).join("; ");
            let cause = if causes.is_empty() { problem } else { causes.into() };
            return Err(problem!("the new version does not start: {cause}"));
        }
        let psql = new.tool("psql").args(["-Xq", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null"]);
        let psql = psql.arg("--dbname").arg(script_dsn(&new.connection)).arg("--file").arg(&dump);
        let restored = psql.timeout(DUMP_TIMEOUT).run().await;
        restored.map(drop).context("the new version cannot restore the schema")
    }
}

//! Finds the obstacles and the side effects of a major upgrade on one member, while its server
//! keeps running.
use std::path::{Path, PathBuf};

use serde::Serialize;
use surus_pure::postgres::version::MANAGED;
use surus_pure::problem::{Problem, ResultExt, problem};
use tokio::sync::Mutex;

use super::isolated::{column, session};
use super::subscriptions::COPYING_QUERY;
use super::{NewCluster, debian, settings};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::client::catalog::databases;
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::datadir::move_aside::can_rename;
use crate::postgres::provision::initdb::script_dsn;
use crate::postgres::recovery::unlogged;

/// The suffix of the scratch data directory.
const SCRATCH: &str = "upgrade-check";

/// Each row is a statement that tries one setting of the database postgres or template1.
const SETTINGS_QUERY: &str = "SELECT format('ALTER DATABASE template1 SET %I TO %L;', \
        split_part(setting, '=', 1), substr(setting, strpos(setting, '=') + 1)) \
    FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting \
    WHERE datname IN ('postgres', 'template1')";

/// Each row is an obstacle that exists only on the primary.
const PRIMARY_QUERY: &str = "\
    SELECT pg_catalog.format('the transaction %L is prepared; commit it or roll it back', gid) \
    FROM pg_catalog.pg_prepared_xacts \
    UNION ALL SELECT pg_catalog.format(CASE WHEN version < 170000 \
        THEN 'pg_upgrade keeps logical slots only from version 17 on; drop the slot %s, \
        and resynchronize its subscriber after the upgrade' \
        ELSE 'the logical slot %s has no consumer that could read its last changes; start the \
        consumer or drop the slot' END, slot_name) \
    FROM pg_catalog.pg_replication_slots, \
        CAST(pg_catalog.current_setting('server_version_num') AS int) version \
    WHERE slot_type = 'logical' AND NOT temporary AND (version < 170000 OR NOT active) \
    UNION ALL SELECT 'PostgreSQL 17.0 to 17.5 cannot be upgraded while max_slot_wal_keep_size is \
        set; set it to -1, or install a later minor version' \
    WHERE pg_catalog.current_setting('server_version_num')::int BETWEEN 170000 AND 170005 \
        AND pg_catalog.current_setting('max_slot_wal_keep_size') <> '-1'";

/// Each row is a warning about the cluster.
const ORIGINS_QUERY: &str = "SELECT format('pg_upgrade does not keep the replication origin %s; \
        create it again, and let its consumer resynchronize', roname) \
    FROM pg_replication_origin WHERE roname !~ '^pg_[0-9_]+$'";

/// Each row names objects of the current database that an undo would damage.
const UNDO_QUERY: &str = "SELECT format('the subscription %I in database %I is kept; after an \
        --undo, it lacks what it has received since the upgrade, and must be created again', \
        subname, datname) \
    FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database() \
    UNION ALL SELECT format('the unlogged tables and sequences in database %I (%s%s) are kept, \
        but an --undo resets them; to prevent that, make them logged first', current_database(), \
        array_to_string((array_agg(oid::regclass ORDER BY relkind <> 'r', oid))[1:5], ', '), \
        CASE WHEN count(*) > 5 THEN format(' and %s more', count(*) - 5) END) \
    FROM pg_class WHERE relpersistence = 'u' AND relkind IN ('r', 'S') HAVING count(*) > 0";

const NO_SOCKET: &str = "`pg_upgrade --check` was not run, because the server has no Unix socket; \
    pg_upgrade makes these checks after the primary has stopped";

/// The response to `POST /check-upgrade`.
#[derive(Default, Serialize)]
pub(crate) struct Findings {
    /// Every reason why the upgrade would fail.
    obstacles: Vec<Problem>,
    /// What the upgrade or its undo would lose or endanger.
    warnings: Vec<String>,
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
    let mut found = Findings::default();
    let is_primary = match of_server(&server, &mut found).await {
        Ok(is_primary) => is_primary,
        Err(problem) => return problem!("could not check the server: {problem}").into(),
    };
    let paths = (Path::new(debian::CONF_ROOT), server.data_dir.as_path());
    if let Some(it) = debian::other_version(server.files(), paths, major) {
        found.warnings.push(format!("{}; {}", it.danger(major), it.remedy()));
    }
    if !MANAGED.contains(&major) {
        found.obstacles.push(problem!("this version of Surus does not support PostgreSQL {major}"));
    }
    match async { NewCluster::of(server, (major, bin_dir?), SCRATCH.into()).await }.await {
        Err(problem) => found.obstacles.push(problem),
        Ok(scratch) => {
            let trial = scratch.supervise_check(scratch.try_upgrade(is_primary, &mut found));
            let tried = scratch.unless_disk_fills(trial).await;
            // The rehearsal also fails on a subscription that is still copying.
            let failure = tried.err().filter(|it| !found.obstacles.contains(it));
            found.obstacles.extend(failure);
            found.obstacles.extend(scratch.discard().await.err());
        }
    }
    found
}

/// Adds the findings that need no new binaries. Returns true if the server is the primary.
async fn of_server(server: &Server, found: &mut Findings) -> Result<bool, Problem> {
    let to = &server.connection;
    let first = session(to, &to.database).await?;
    if first.value("SELECT pg_catalog.pg_is_in_recovery()").await?.as_deref() != Some("f") {
        return Ok(false);
    }
    let mut obstacles = column(&first, PRIMARY_QUERY).await?;
    found.warnings.extend(column(&first, ORIGINS_QUERY).await?);
    // Without a replica there is no reserve, and no undo.
    let can_undo = !first.rows("SELECT 1 FROM pg_stat_replication").await?.is_empty();
    for database in databases(&first).await? {
        let session = session(to, &database?).await?;
        obstacles.extend(column(&session, COPYING_QUERY).await?);
        if can_undo {
            found.warnings.extend(column(&session, UNDO_QUERY).await?);
        }
    }
    found.obstacles.extend(obstacles.into_iter().map(Problem::from));
    let (user, superuser) = (&to.user, settings::read(server).await?.superuser);
    if *user != superuser {
        found.obstacles.push(problem!(
            "pg_upgrade must connect as {superuser}, but Surus's superuser is {user}; change \
             postgresql.authentication.superuser"
        ));
    }
    found.obstacles.extend(check_layout(server).await.err());
    let old = server.clone();
    found.obstacles.extend(blocking(move || check_links(&old)).await?.err());
    Ok(true)
}

/// Checks that the primary's data directory can be exchanged, which happens after the switch.
async fn check_layout(server: &Server) -> Result<(), Problem> {
    let real = server.data_dir().await?;
    let linked = external_dirs(server.files(), &real, None)?.into_iter().map(|dir| dir.target);
    let mut inside: Vec<PathBuf> = linked.filter(|dir| dir.starts_with(&real)).collect();
    inside.extend(server.data().mounts_inside()?);
    if inside.is_empty() {
        return server.ensure_exclusive().await;
    }
    let names: Vec<String> = inside.iter().map(|dir| dir.display().to_string()).collect();
    Err(problem!(
        "a tablespace, WAL directory or mount point is inside the data directory: {}; move it \
         elsewhere, and link to it",
        names.join(", ")
    ))
}

/// Checks that pg_upgrade can link the files of each database, whereas its own check tries only
/// `PG_VERSION`. A link, like a rename, fails between two mounts. This call blocks.
fn check_links(server: &Server) -> Result<(), Problem> {
    for database in unlogged::databases(server)? {
        // This is the data directory or the location of a tablespace.
        let Some(home) = database.ancestors().nth(2) else { continue };
        // A database may have been dropped meanwhile.
        if !can_rename(server.files(), &database, home) && server.files().exists(&database)? {
            let (database, home) = (database.display(), home.display());
            return Err(problem!(
                "pg_upgrade cannot link the files in {database}, because they are on another file \
                 system than {home}; move them there, or into a tablespace"
            ));
        }
    }
    Ok(())
}

impl NewCluster {
    /// Creates the new cluster of the real run. Repeats the checks of the dry run, except for the
    /// rehearsal, because an obstacle may have appeared since then.
    pub(crate) async fn prepare(&self) -> Result<(), Problem> {
        let work = async {
            let mut found = Findings::default();
            let is_primary = of_server(&self.old, &mut found).await?;
            self.create_checked(is_primary, &mut found).await?;
            let join = |first, second| problem!("{first}; {second}");
            found.obstacles.into_iter().reduce(join).map_or(Ok(()), Err)
        };
        self.unless_disk_fills(self.supervise_check(work)).await
    }

    async fn try_upgrade(&self, is_primary: bool, found: &mut Findings) -> Result<(), Problem> {
        self.create_checked(is_primary, found).await?;
        // A replica converts nothing, but it needs the libraries that the schema uses.
        if is_primary { self.rehearse().await } else { self.restore_schema().await }
    }

    /// Creates the new cluster, and adds the findings that need the new binaries.
    async fn create_checked(&self, is_primary: bool, found: &mut Findings) -> Result<(), Problem> {
        self.initialize().await?;
        found.obstacles.extend(self.check_configuration().await.err());
        if is_primary {
            match self.check_with_pg_upgrade().await {
                Ok(has_run) => found.warnings.extend((!has_run).then(|| NO_SOCKET.to_owned())),
                Err(problem) => found.obstacles.push(problem),
            }
        }
        Ok(())
    }

    /// Restores the schema as pg_upgrade would. `pg_upgrade --check` misses some causes that make
    /// this step fail, such as a catalog change in a later minor version of the old server.
    pub(super) async fn restore_schema(&self) -> Result<(), Problem> {
        let (dump, new) = (self.new.data_dir.join("schema.sql"), &self.new);
        let dsn = script_dsn(&self.old.script_connection().await?);
        let pg_dumpall = self.with_password(new.tool("pg_dumpall")).args(["--dbname", &dsn]);
        let options =
            ["--binary-upgrade", "--schema-only", "--no-tablespaces", "--no-role-passwords"];
        let pg_dumpall = pg_dumpall.args(options).args(["--quote-all-identifiers", "--no-sync"]);
        pg_dumpall.arg("--file").arg(&dump).current_dir(&new.data_dir).run().await?;
        self.start(new, &["-F".into()]).await.context("the new version does not start")?;
        let tried = self.try_database_settings().await;
        tried.context("the new version rejects a setting of the database postgres or template1")?;
        let psql = new.tool("psql").args(["-Xq", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null"]);
        let psql = psql.arg("--dbname").arg(script_dsn(&new.connection)).arg("--file").arg(&dump);
        let restored = psql.current_dir(&new.data_dir).run().await;
        restored.context("the new version cannot restore the schema")?;
        self.stop(new).await
    }

    /// Tries the settings of the two databases that initdb creates. pg_upgrade restores them, but
    /// pg_dumpall omits them.
    async fn try_database_settings(&self) -> Result<(), Problem> {
        let (old, new) = (&self.old.connection, &self.new.connection);
        let statements = column(&session(old, &old.database).await?, SETTINGS_QUERY).await?;
        let trial = format!("BEGIN READ WRITE; {} ROLLBACK", statements.concat());
        session(new, &new.database).await?.run(&trial).await
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn database_on_another_file_system_is_an_obstacle() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        fs::create_dir_all(server.data_dir.join("base/5")).expect("mkdir");
        assert_eq!(check_links(&server), Ok(()));
        std::os::unix::fs::symlink("/proc", server.data_dir.join("base/16384")).expect("symlink");
        let obstacle = check_links(&server).expect_err("/proc is another file system");
        assert!(obstacle.says("base/16384"), "{obstacle}");
    }
}

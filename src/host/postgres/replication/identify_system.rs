//! Queries a server for its identity, timeline and history.
//!
//! The queries are IDENTIFY_SYSTEM and TIMELINE_HISTORY over a replication connection, because a
//! replication role can run them with its default privileges, whereas the equivalent SQL functions
//! need a superuser. tokio-postgres cannot open such a connection, so psql is used. psql supports
//! every authentication method and TLS setting of the WAL receiver, and ships in the same package
//! as pg_basebackup.
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::postgres::client::session::identifier;
use crate::postgres::process::command::{Program, quoted};
use crate::postgres::provision::basebackup::Remote;
use crate::postgres::provision::initdb::script_dsn;
use crate::postgres::{Connection, Server};
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::failover::lost_wal::crashed_run;
use surus_pure::cluster::standby_cluster::remote_slot::SlotState;
use surus_pure::config::{HostPort, PgUser, Secret};
use surus_pure::postgres::conninfo::pgpass;
use surus_pure::postgres::wal::local::{LocalWal, last_run};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::{self, LastRun, Lineage, Switch};
use surus_pure::problem::{Problem, problem};

/// SQLSTATE for an object in use. Codes are matched because messages may be in any language.
const OBJECT_IN_USE: &str = "55006:";
/// SQLSTATE for a missing object.
pub(super) const UNDEFINED_OBJECT: &str = "42704:";
/// SQLSTATE for a duplicate object. These codes include the colon that follows them in a verbose
/// message, because a slot name may contain the same digits.
const DUPLICATE_OBJECT: &str = "42710:";
/// psql's exit code for a failed connection.
const NO_CONNECTION: i32 = 2;
/// Timeout for one run of psql, including the connection.
const PSQL_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for the local server. The member's next report waits for it.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);

impl Server {
    /// Queries the lineage of the server at `from` as a replication user.
    pub async fn lineage(&self, from: &Remote) -> Result<Lineage, Problem> {
        self.write_passfile(&from.passfile).await?;
        let output = self.psql_command(from, "IDENTIFY_SYSTEM").run().await?.stdout;
        let mut lineage = parse_identify_system(&output)?;
        if lineage.timeline > 1 {
            lineage.history =
                timeline_history::parse(&self.remote_history(from, lineage.timeline).await?)?;
        }
        Ok(lineage)
    }

    async fn remote_history(&self, from: &Remote, timeline: u32) -> Result<String, Problem> {
        let output = self.psql_command(from, &format!("TIMELINE_HISTORY {timeline}")).run().await?;
        let (_, text) = output.stdout.split_once('|').ok_or("the timeline history is empty")?;
        Ok(format!("{}\n", text.trim_end()))
    }

    /// Copies the missing history files of `timelines` to pg_wal, as a WAL receiver does. The oldest
    /// is written last, so that PostgreSQL finds all of them or none.
    pub(crate) async fn copy_histories(
        &self,
        from: &Remote,
        timelines: RangeInclusive<u32>,
    ) -> Result<(), Problem> {
        for timeline in timelines.rev() {
            let file = self.data_dir.join(format!("pg_wal/{timeline:08X}.history"));
            if !self.files().exists(&file)? {
                let (server, text) = (self.clone(), self.remote_history(from, timeline).await?);
                self.held.changing(move || server.files().write(&file, &text)).await??;
            }
        }
        Ok(())
    }

    /// Queries the identity and version of the server at `from`, and whether it accepts writes.
    pub async fn probe(&self, from: &Remote) -> Result<Probe, Problem> {
        self.write_passfile(&from.passfile).await?;
        let queries = ["IDENTIFY_SYSTEM", "SHOW server_version_num", "SHOW transaction_read_only"];
        let output = self.psql_command_for_all(from, &queries).run().await?.stdout;
        parse_probe(&output)
    }

    /// Opens a replication connection to `from` with `password`. The passfile is not changed,
    /// because the WAL receiver reads it.
    pub(crate) async fn try_login(
        &self,
        from: &Remote,
        password: Option<&Secret>,
    ) -> Result<(), Problem> {
        let mut psql = self.psql_command(from, "IDENTIFY_SYSTEM");
        if let Some(password) = password {
            psql = psql.env("PGPASSWORD", &password.0);
        }
        psql.run().await.map(drop)
    }

    /// Creates a physical slot on the server at `from` unless it exists, and returns true if it was
    /// created. The default privileges of a replication role are sufficient.
    pub async fn ensure_remote_slot(&self, from: &Remote, slot: &str) -> Result<bool, Problem> {
        self.write_passfile(&from.passfile).await?;
        let create = format!("CREATE_REPLICATION_SLOT {} PHYSICAL RESERVE_WAL", identifier(slot));
        let program = self.psql_command(from, &create).args(["-v", "VERBOSITY=verbose"]);
        let name = program.name();
        let output = program.run_any(&mut |_, _| true).await?;
        if output.code != 0 && quoted(&output.tail).contains(DUPLICATE_OBJECT) {
            return Ok(false);
        }
        output.successful(&name).map(|_| true)
    }

    /// Returns the restart LSN of a physical slot on the server at `from`, if the slot exists and
    /// retains WAL. This requires PostgreSQL 15.
    pub(crate) async fn remote_slot_position(
        &self,
        from: &Remote,
        slot: &str,
    ) -> Result<Option<Lsn>, Problem> {
        self.write_passfile(&from.passfile).await?;
        let read = format!("READ_REPLICATION_SLOT {}", identifier(slot));
        let output = self.psql_command(from, &read).run().await?.stdout;
        let position = output.split('|').nth(1).filter(|text| !text.is_empty());
        position.map(str::parse::<Lsn>).transpose()
    }

    /// Returns the state of this slot on the server at `from`. A holder is identified by the
    /// server's error, which names the PID in any language. The check tries to acquire the slot at
    /// an LSN that no server reaches, so nothing is sent or changed.
    pub(crate) async fn remote_slot_state(
        &self,
        from: &Remote,
        slot: &str,
    ) -> Result<SlotState, Problem> {
        self.write_passfile(&from.passfile).await?;
        let take = format!("START_REPLICATION SLOT {} PHYSICAL FFFFFFFF/0", identifier(slot));
        // A standby of PostgreSQL 13 refuses to look for the slot before IDENTIFY_SYSTEM.
        let program = self.psql_command_for_all(from, &["IDENTIFY_SYSTEM", &take]);
        let program = program.args(["-v", "VERBOSITY=verbose"]);
        let output = program.run_any(&mut |_, _| true).await?;
        if output.code == NO_CONNECTION || output.code < 0 {
            let failure = output.failure("psql");
            return Err(problem!("could not determine whether slot `{slot}` is in use: {failure}"));
        }
        if output.tail.iter().any(|line| line.contains(UNDEFINED_OBJECT)) {
            return Ok(SlotState::Missing);
        }
        let holder = output.tail.into_iter().find(|line| line.contains(OBJECT_IN_USE));
        Ok(holder.map_or(SlotState::Available, SlotState::Held))
    }

    /// Compares the stopped cluster's history with that of `leader`. `replayed` is the last known
    /// replay LSN of a standby, which may be ahead of its control file.
    #[cfg(any(test, feature = "testing"))]
    pub async fn check_divergence(
        &self,
        leader: &Lineage,
        replayed: Option<Lsn>,
    ) -> Result<timeline_history::Divergence, Problem> {
        let local = self.local_wal(leader, replayed.map(|lsn| (0, lsn))).await?;
        Ok(timeline_history::divergence(
            local.timeline,
            local.history.as_deref(),
            local.end,
            leader,
        ))
    }

    /// Returns the timeline of the last record that the local standby has replayed. The connection
    /// is of the logical kind, which the superuser's ordinary rule in pg_hba.conf admits.
    pub(crate) async fn replay_timeline(&self) -> Result<u32, Problem> {
        let passfile = |to: &Connection| {
            let (username, password) = (to.user.clone(), to.password.clone());
            let user = PgUser { username, password, options: Vec::new() };
            pgpass(&user, &HostPort { host: to.host.clone(), port: to.port })
        };
        let to = self.with_verified_host(self.script_connection().await?, passfile).await;
        let mut psql = self.tool("psql").args(["-XAtw", "-c", "IDENTIFY_SYSTEM", "-d"]);
        if let Some(password) = &to.password {
            psql = psql.env("PGPASSWORD", &password.0);
        }
        let psql = psql.arg(format!("{} replication=database", script_dsn(&to)));
        Ok(parse_identify_system(&psql.timeout(LOCAL_TIMEOUT).run().await?.stdout)?.timeline)
    }

    /// Returns the WAL to compare with `leader`. `replayed` is the timeline and replay LSN of a
    /// running standby, whose control file may date from its last restartpoint.
    pub(crate) async fn local_wal(
        &self,
        leader: &Lineage,
        replayed: Option<(u32, Lsn)>,
    ) -> Result<LocalWal, Problem> {
        let found = self.inspect().await?;
        let control = found.control.ok_or("the data directory has no readable control file")?;
        if control.system_identifier != leader.system_identifier {
            return Err(problem!(
                "the local system identifier is {}, but the leader's is {}; the clusters are not \
                 copies of each other",
                control.system_identifier,
                leader.system_identifier
            ));
        }
        let (is_backup, mut observed) = (found.backup_label.is_some(), replayed.map(|it| it.1));
        let timeline = control.position().0.max(replayed.map_or(0, |it| it.0));
        let mut stored = None;
        if last_run(&control, is_backup, None) == LastRun::CrashedPrimary {
            // Without a result, pg_rewind determines whether the crashed primary has diverged.
            let log =
                |it: &Problem| tracing::warn!("could not find the end of the local WAL: {it}");
            stored = self.stored_position().await.inspect_err(log).ok();
            observed = stored.map(|(_, end)| end);
        }
        let end = match (last_run(&control, is_backup, observed), stored) {
            (LastRun::CrashedPrimary, Some(end)) if end.0 == timeline => crashed_run(end, leader),
            (run, _) => run,
        };
        Ok(LocalWal { timeline, history: self.own_history(timeline)?, end })
    }

    /// Checks whether this server was a second primary on the timeline of `leader`, because an
    /// operator promoted one of the two manually. No history file distinguishes the two servers,
    /// and pg_rewind finds nothing to do. The leader may since have left that timeline, provided
    /// that this member never led on it; `has_led` determines that from the timeline ID and
    /// history.
    ///
    /// A copy of the stopped leader's files has the leader's control file but has written nothing.
    /// Such a copy is not reported until this node has started it and assigned a copy ID, nor while
    /// the signal file of that start exists. A server that is a standby again is included if it was
    /// observed accepting writes.
    pub async fn was_second_primary(
        &self,
        leader: &Lineage,
        has_led: impl Fn(u32, &[Switch]) -> bool,
    ) -> Result<Option<String>, Problem> {
        let copy = self.copy_id().await?;
        let (ran_here, observed_timeline) =
            (self.knows_copy(copy).await?, self.second_primary_timeline(copy).await?);
        match self.inspect().await?.data {
            DataDirectory::Present { timeline, was_primary, .. }
                if ran_here && (was_primary || observed_timeline == Some(timeline)) =>
            {
                let ancestors = self.own_history(timeline)?.unwrap_or_default();
                let promoted_manually =
                    observed_timeline == Some(timeline) && !has_led(timeline, &ancestors);
                Ok(timeline_history::concurrent_writes(
                    timeline,
                    LastRun::CrashedPrimary,
                    promoted_manually,
                    leader,
                ))
            }
            _ => Ok(None),
        }
    }

    /// Checks for a timeline ID collision, in which the leader's timeline has the same ID as the
    /// local one but a different history. A streaming standby does not notice this. Returns a
    /// description of the difference.
    #[cfg(feature = "testing")]
    pub async fn timeline_collision(&self, leader: &Lineage) -> Result<Option<String>, Problem> {
        let timeline = self.control().await?.position().0;
        Ok(timeline_history::timeline_collision(
            timeline,
            self.own_history(timeline)?.as_deref(),
            leader,
        ))
    }

    /// Returns the ancestors of `timeline` from its history file, or `None` if that is missing.
    pub fn own_history(&self, timeline: u32) -> Result<Option<Vec<Switch>>, Problem> {
        let file = self.data_dir.join(format!("pg_wal/{timeline:08X}.history"));
        self.files().read(&file)?.map(|text| timeline_history::parse(&text)).transpose()
    }

    fn psql_command(&self, from: &Remote, query: &str) -> Program {
        self.psql_command_for_all(from, &[query])
    }

    pub(super) fn psql_command_for_all(&self, from: &Remote, queries: &[&str]) -> Program {
        // If one host in a list is dead, half of the time remains for the next.
        let connect_s = PSQL_TIMEOUT.as_secs() / 2;
        let conninfo = format!("{} connect_timeout={connect_s} replication=true", from.conninfo);
        let program = self
            .tool("psql")
            .args(["-X", "-A", "-t", "-w", "-F", "|", "-v", "ON_ERROR_STOP=1"])
            .args(queries.iter().flat_map(|query| ["-c", query]))
            .args(["-d".to_owned(), conninfo])
            .timeout(PSQL_TIMEOUT);
        match self.passfile_env(&from.passfile) {
            Some((name, path)) => program.env(name, path),
            None => program,
        }
    }
}

/// A server's response to a probe over a replication connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// System identifier, timeline and LSN. The history is not queried and is empty.
    pub lineage: Lineage,
    /// `server_version_num`, such as 150018 for 15.18.
    pub server_version: u32,
    /// Whether `transaction_read_only` is off, which means that the server is out of recovery and
    /// not read-only by default.
    pub accepts_writes: bool,
}

/// Parses the results of the queries of [`Server::probe`], one per line.
pub(crate) fn parse_probe(output: &str) -> Result<Probe, Problem> {
    let mut lines = output.lines().map(str::trim).filter(|line| !line.is_empty());
    let lineage = parse_identify_system(lines.next().unwrap_or_default())?;
    let version = lines.next().and_then(|text| text.parse().ok());
    let (Some(server_version), Some(read_only)) = (version, lines.next()) else {
        return Err(problem!(
            "could not parse the server's identity and version: `{}`",
            output.trim()
        ));
    };
    Ok(Probe { lineage, server_version, accepts_writes: read_only == "off" })
}

/// Parses the result of IDENTIFY_SYSTEM: `system identifier|timeline|position|database`.
fn parse_identify_system(output: &str) -> Result<Lineage, Problem> {
    let unexpected = || format!("unexpected response to IDENTIFY_SYSTEM: `{}`", output.trim());
    let mut fields = output.trim().split('|');
    let mut next = || fields.next().ok_or_else(unexpected);
    Ok(Lineage {
        system_identifier: next()?.to_owned(),
        timeline: next()?.parse().map_err(|_| unexpected())?,
        position: next()?.parse().map_err(|_| unexpected())?,
        history: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::{control_data, with_programs};

    /// A slot is in use only if the server reports that. Without a response, its state is unknown.
    #[tokio::test]
    async fn slot_is_busy_only_on_object_in_use_error() {
        let refused = |state: &str| format!("echo 'ERROR:  {state}' >&2; exit 1");
        let (busy, ahead) = (refused(OBJECT_IN_USE), refused("22023"));
        let (unreachable, killed) = (String::from("exit 2"), String::from("kill -9 $$"));
        let answers =
            [(busy, Ok(true)), (ahead, Ok(false)), (unreachable, Err(())), (killed, Err(()))];
        for (script, is_busy) in answers {
            let dir = tempfile::tempdir().expect("a directory");
            let server = with_programs(dir.path(), &[("psql", script.as_str())]);
            let result = server.remote_slot_state(&Remote::default(), "one").await;
            let result = result.map(|state| matches!(state, SlotState::Held(_)));
            assert_eq!(result.map_err(drop), is_busy, "{script}");
        }
    }

    /// Otherwise the base backup would start without a slot and find that its WAL has been removed.
    #[tokio::test]
    async fn slot_exists_only_on_duplicate_object_error() {
        for (message, exists) in [("42710: it \"s\" exists", true), ("53400: no \"s42710\"", false)]
        {
            let dir = tempfile::tempdir().expect("a directory");
            let script = format!("echo 'ERROR:  {message}' >&2; exit 1");
            let server = with_programs(dir.path(), &[("psql", script.as_str())]);
            let made = server.ensure_remote_slot(&Remote::default(), "s").await;
            assert_eq!(made == Ok(false), exists, "{message}");
        }
    }

    /// Such a copy has its source's control file. As a crashed primary it would be rewound or
    /// removed, although it only needs to recover.
    #[tokio::test]
    async fn unstarted_base_backup_is_evaluated_as_standby() {
        let dir = tempfile::tempdir().expect("a directory");
        let control = control_data("in production");
        let server = with_programs(dir.path(), &[("pg_controldata", control.as_str())]);
        let write = |name: &str, text: &str| {
            std::fs::write(server.data_dir.join(name), text).expect("written");
        };
        let diverges = async |cluster: &str| {
            let history = vec![Switch { timeline: 1, at: Lsn(0x400_0000) }];
            let system_identifier = String::from(cluster);
            let leader = Lineage { system_identifier, timeline: 2, history, ..Lineage::default() };
            server.check_divergence(&leader, None).await.map(|found| found.yes)
        };
        write("PG_VERSION", "15");
        assert_eq!(
            diverges("7000000000000000007").await,
            Ok(true),
            "the server crashed as a primary"
        );
        write("backup_label", "START WAL LOCATION: 0/3000028\nCHECKPOINT LOCATION: 0/3000060\n");
        assert_eq!(diverges("7000000000000000007").await, Ok(false));
        let refused = diverges("7000000000000000008").await.expect_err("another cluster");
        assert!(refused.says("not copies of each other"), "{refused}");
    }

    #[test]
    fn identify_system_and_probe_output_are_parsed() {
        let lineage = parse_identify_system("7575292331414216201|3|0/3000148|\n").expect("whole");
        assert_eq!((lineage.timeline, lineage.position.0), (3, 0x300_0148));
        let probe = parse_probe("7575292331414216201|3|0/3000148|\n150018\noff\n").expect("whole");
        assert_eq!((probe.server_version, probe.accepts_writes), (150_018, true));
        assert!(parse_probe("7575292331414216201|3|0/3000148|\n150018\n").is_err());
        assert!(parse_identify_system("").is_err() && parse_identify_system("1|x|0/0|").is_err());
    }
}

//! Runs the preflight check of this node before its data is replaced, or its server is restarted or
//! promoted on request. The check changes nothing. `surus_pure::doctor::preflight` decides which
//! findings prevent an action.
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::timeout;

use super::{commands, file_access};
use crate::node::standby_cluster::remote_choice;
use crate::node::{NodeContext, source};
use crate::postgres::client::session::Session;
use crate::postgres::datadir::free_space::{size_of, tablespace_sizes};
use crate::postgres::provision::needs::{Needs, Reader, unreadable_entries};
use crate::postgres::provision::preflight::LOCALE_SETTINGS;
use crate::postgres::provision::tablespaces::{mapped, tablespaces_of};
use crate::postgres::{Connection, Server};
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::config::{CommandOption, DELTA, ReplicaMethod};
use surus_pure::doctor::Finding;
use surus_pure::doctor::next_start::files::BadFile;
use surus_pure::doctor::next_start::unchecked;
use surus_pure::doctor::preflight::{Action, Obstacle, Report};
use surus_pure::flow::replica_build::{BASEBACKUP, ReplicaBuild};
use surus_pure::operation::{BUILT_IN_DELTA, Method, ReinitOptions, Source, WipePermission};
use surus_pure::postgres::guc::settings::parameter_text;
use surus_pure::postgres::state::Role;
use surus_pure::problem::{Problem, problem};

/// Timeout for the check of a running server before an action.
const RUNNING_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for `doctor`, which must report the other host facts even if this check is slow.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(14);
/// The timeout of each statement of `doctor` in ms, which allows for an overloaded host.
pub(crate) const DOCTOR_STATEMENT_MS: u32 = 10_000;
/// Timeout for the check of a rebuild, which includes measuring the source.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(40);

/// Returns true if there is a running server that an action could leave worse off.
pub(crate) fn is_serving(context: &NodeContext) -> bool {
    let server = &context.seen.borrow().server;
    server.postmaster_alive && server.data != DataDirectory::Unknown && !context.is_bootstrapping()
}

/// Returns true if emptying the data directory would discard a usable cluster.
pub(crate) fn has_usable_data(context: &NodeContext) -> bool {
    is_serving(context) || matches!(context.observed_data(), DataDirectory::Present { .. })
}

/// Checks a restart or a promotion of the running server.
pub(crate) async fn for_running(context: &NodeContext, action: Action) -> Report {
    let Some(server) = context.server().ok().filter(|_| is_serving(context)) else {
        return Report::new(action, &[]);
    };
    let programs = async {
        match action {
            Action::Promotion => commands::obstacles_to_promotion(context, &server).await,
            _ => Vec::new(),
        }
    };
    let check = async { tokio::join!(server.obstacles_of_running(), programs) };
    let checked = timeout(RUNNING_TIMEOUT, check).await;
    let (found, programs) = checked.unwrap_or_else(|_| (timed_out(RUNNING_TIMEOUT), Vec::new()));
    let mut report = Report::new(action, &found);
    report.passed &= !programs.iter().any(|entry| entry.blocks);
    report.findings.extend(programs);
    report
}

/// Returns the obstacles of the running server as findings for `doctor`.
pub(crate) async fn findings(context: &NodeContext) -> Vec<Finding> {
    let Some(mut server) = context.server().ok().filter(|_| is_serving(context)) else {
        return Vec::new();
    };
    server.connection.statement_ms = Some(DOCTOR_STATEMENT_MS);
    let check =
        async { tokio::join!(server.obstacles_of_running(), server.obstacles_to_removal()) };
    let (checked, files, programs) = tokio::join!(
        timeout(DOCTOR_TIMEOUT, check),
        file_access::findings(context, &server),
        timeout(DOCTOR_TIMEOUT, commands::findings(context, &server)),
    );
    let programs = programs.unwrap_or_else(|_| vec![unchecked("the commands", "it timed out")]);
    let (running, removal) = checked.unwrap_or_else(|_| (timed_out(DOCTOR_TIMEOUT), Vec::new()));
    let obstacles = running.iter().chain(&removal).filter_map(Obstacle::finding);
    obstacles.chain(files).chain(programs).collect()
}

/// Checks whether any replica method could replace this node's data.
///
/// Unless the caller `removes` the data, it moves the data aside.
pub(crate) async fn for_rebuild(
    context: &NodeContext,
    reinit: &ReinitOptions,
    removes: bool,
) -> Report {
    let action = Action::Copy { replaces: has_usable_data(context) };
    let check = check_methods(context, reinit, action, removes);
    let found = match timeout(REBUILD_TIMEOUT, check).await {
        Ok(Ok(report)) => return report,
        Ok(Err(problem)) => vec![Obstacle::Unchecked(problem)],
        Err(_) => timed_out(REBUILD_TIMEOUT),
    };
    Report::new(action, &found)
}

async fn check_methods(
    context: &NodeContext,
    reinit: &ReinitOptions,
    action: Action,
    removes: bool,
) -> Result<Report, Problem> {
    let (own, server) = (context.postgresql()?, context.server()?);
    let copy = PlannedCopy::survey(context, &server, source_for(context, reinit).as_ref()).await?;
    let shared = server.ensure_exclusive().await.err().map(Obstacle::SharedStorage);
    let configured = own.methods(context.dynamic().standby_cluster.as_ref());
    let mut reports = Vec::new();
    for method in methods(&configured, reinit) {
        let command = configured.iter().find(|it| it.name == method.name).map(|it| &it.command);
        let command = command.filter(|command| !command.is_empty());
        let invalid = match command {
            _ if method.name == BASEBACKUP => server.check_basebackup(&copy.options).await.err(),
            Some(command) => check_command(&server, command).err(),
            None => None,
        };
        let mut found = Vec::from_iter(shared.clone());
        found.extend(invalid.map(Obstacle::Method));
        if removes && !method.keep_data {
            if method.name == BASEBACKUP || command.is_some() {
                found.extend(server.obstacles_to_removal().await);
            }
            if command.is_some() {
                found.extend(server.obstacles_to_wal_placement(&copy.options).await);
            }
            found.extend(copy.lack_of_space(true).await.map(Obstacle::Space));
        }
        found.extend(copy.obstacles(&method.name).await);
        let name = if method.name == BUILT_IN_DELTA { DELTA.into() } else { method.name };
        reports.push((name, Report::new(action, &found)));
    }
    Ok(Report::any_of(&reports))
}

/// Returns the methods that a build with these options would try.
fn methods(configured: &[ReplicaMethod], reinit: &ReinitOptions) -> Vec<Method> {
    let plain = |it: &ReplicaMethod| Method {
        name: if it.is_delta() { BUILT_IN_DELTA.into() } else { it.name.clone() },
        keep_data: it.keep_data,
        no_leader: it.no_leader,
    };
    let methods = configured.iter().map(plain).collect();
    ReplicaBuild::new("", WipePermission::OwnLeftovers, methods, reinit.clone()).methods
}

/// Returns the member that the operator has named, or else the leader. For a standby leader, it
/// returns the remote.
fn source_for(context: &NodeContext, reinit: &ReinitOptions) -> Option<Source> {
    let view = context.view();
    let name = reinit.source.as_deref().or(view.cluster.leader())?;
    if let Some(section) =
        context.dynamic().standby_cluster.as_ref().filter(|_| name == view.own_name)
    {
        return Some(Source::remote(section.host.as_deref()?, section.port.unwrap_or(5432), None));
    }
    let at = view.cluster.member_named(name)?.1.host_port()?;
    Some(Source { member: name.to_owned(), host: at.host, port: at.port, slot: None })
}

fn check_command(server: &Server, command: &str) -> Result<(), Problem> {
    server.script(command)?.missing().map_or(Ok(()), |shown| {
        Err(problem!("`{shown}` does not exist or is not executable; correct `command`"))
    })
}

fn timed_out(limit: Duration) -> Vec<Obstacle> {
    vec![Obstacle::Unchecked(problem!("it took more than {} s", limit.as_secs()))]
}

/// What a copy of one source would need from this host.
pub(crate) struct PlannedCopy<'a> {
    server: &'a Server,
    /// The configured options of pg_basebackup.
    options: Vec<String>,
    needs: Needs,
    /// The locations of the source's tablespaces.
    tablespaces: Vec<PathBuf>,
    /// Bytes in the default tablespaces, or `None` if unknown.
    size: Option<u64>,
    /// The local directory and the bytes of each other tablespace whose size is known.
    sizes: Vec<(PathBuf, u64)>,
    /// The name of the source, with each file that it cannot read.
    unreadable: Vec<(String, BadFile)>,
    /// The reason why the source could not be queried.
    failure: Option<Problem>,
}

impl<'a> PlannedCopy<'a> {
    /// Queries the source, if there is one.
    ///
    /// # Errors
    /// Returns an error on a witness.
    pub(crate) async fn survey(
        context: &NodeContext,
        server: &'a Server,
        source: Option<&Source>,
    ) -> Result<Self, Problem> {
        let own = context.postgresql()?;
        let mut copy = PlannedCopy {
            server,
            options: CommandOption::arguments(&own.basebackup),
            needs: Needs::default(),
            tablespaces: Vec::new(),
            size: None,
            sizes: Vec::new(),
            unreadable: Vec::new(),
            failure: None,
        };
        if let Some(source) = source {
            copy.failure = match remote_choice::resolve(context, source.clone()).await {
                Ok(source) => copy.query(&source, &source::superuser_at(&own, &source)).await.err(),
                Err(problem) => Some(problem),
            };
        }
        // This node's configuration overrides the copied files. Its locales are validated when it
        // is written, and are left out if they are missing.
        for (name, value) in &context.settings().in_role(Role::Replica).parameters {
            let name = name.to_lowercase();
            match parameter_text(&name, value).filter(|_| !LOCALE_SETTINGS.contains(&&*name)) {
                Some(text) => copy.needs.settings.insert(name, text),
                None => copy.needs.settings.remove(&name),
            };
        }
        Ok(copy)
    }

    async fn query(&mut self, source: &Source, to: &Connection) -> Result<(), Problem> {
        // A remote cluster is not measured, because the query reads the size of every file.
        let is_member = !source.is_remote();
        if is_member {
            self.size = size_of(to).await;
        }
        let session = Session::open(to, "Surus preflight").await?;
        self.tablespaces = tablespaces_of(to).await;
        self.tablespaces.retain(|location| location.is_absolute());
        if is_member && !self.tablespaces.is_empty() {
            let sizes = tablespace_sizes(to).await.into_iter();
            self.sizes = sizes.map(|(dir, bytes)| (mapped(&dir, &self.options), bytes)).collect();
        }
        let has_own_files = self.server.config_dir() != self.server.data_dir;
        let is_inherited = |file: &Path| match file.to_str() {
            Some("postgresql.auto.conf") => true,
            // Surus generates this file separately on each member.
            Some("postgresql.conf") if is_member => false,
            _ => file.is_relative() && !has_own_files,
        };
        self.needs = Needs::query(&session, is_inherited).await?;
        for file in unreadable_entries(&session, Reader::Copy).await? {
            // pg_basebackup skips a link such as `log`. SQL shows no links, so the source is
            // assumed to have those of this member.
            let top = self.server.data_dir.join(file.path.split('/').next().unwrap_or_default());
            if !self.server.files().at(&top, || Ok(top.is_symlink())).unwrap_or(false) {
                self.unreadable.push((source.member.clone(), file));
            }
        }
        Ok(())
    }

    /// Returns the error for a file system that the copy does not fit on. If `replaced` is true,
    /// the current data counts as free space.
    pub(crate) async fn lack_of_space(&self, replaced: bool) -> Option<Problem> {
        self.server.check_space_for_copy(self.size, self.sizes.clone(), replaced).await.err()
    }

    /// Returns the obstacles other than disk space. The directories are checked only for
    /// pg_basebackup, because another method may put the tablespaces elsewhere.
    pub(crate) async fn obstacles(&self, method: &str) -> Vec<Obstacle> {
        let mut found = self.server.missing_software(&self.needs).await;
        if method == BASEBACKUP {
            found.extend(self.server.obstacles_to_layout(&self.tablespaces, &self.options).await);
        }
        for (source, file) in self.unreadable.iter().cloned() {
            if method == BASEBACKUP && file.fails_base_backup()
                || method == BUILT_IN_DELTA && file.fails_every_copy()
            {
                found.push(Obstacle::UnreadableSource { source, entry: file.path });
            }
        }
        found.extend(self.failure.clone().map(Obstacle::Unchecked));
        found
    }
}

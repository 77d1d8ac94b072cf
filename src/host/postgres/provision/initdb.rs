//! Creates a cluster with initdb or a custom bootstrap method, and runs the post_bootstrap script.
use std::path::Path;
use std::time::Duration;

use crate::os::activity;
use crate::os::procfs::{self, blocking, kill_all};
use crate::postgres::client::session::Session;
use crate::postgres::datadir::bootstrap_marker::{BootstrapMarker, Phase};
use crate::postgres::datadir::bulk_sync::BulkSync;
use crate::postgres::process::command::{Output, Program, expand_option, option_name};
use crate::postgres::{Connection, Server, TOOL_TIMEOUT};
use crate::progress::RunningStep;
use crate::tls::libpq::keyword;
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::cluster::progress::Step;
use surus_pure::config::value::tool_options::INITDB_FORBIDDEN;
use surus_pure::config::{CustomMethod, Secret};
use surus_pure::postgres::conninfo::conninfo;
use surus_pure::problem::{Problem, problem};

/// Environment variable that tags all processes started by one run of a bootstrap method.
const PROCESS_TAG_VARIABLE: &str = "SURUS_WORK";
/// PGOPTIONS for post_bootstrap. A script that loads data must not wait for standbys that do not
/// exist yet, and must be able to write regardless of the cluster's session defaults.
pub const POST_BOOTSTRAP_OPTIONS: &str =
    "-c synchronous_commit=local -c statement_timeout=0 -c default_transaction_read_only=off";
const CHILD_EXIT_TIMEOUT: Duration = Duration::from_secs(10);

impl Server {
    /// Creates an empty cluster in an empty data directory. The cluster counts as unfinished until
    /// [`Server::seal`]. `options` are complete arguments of the form `--name` or `--name=value`.
    pub async fn begin_initdb(
        &self,
        options: &[String],
        superuser: &str,
        password: Option<&Secret>,
    ) -> Result<Output, Problem> {
        let known = self.options_of("initdb").await?;
        let options: Vec<String> = options.iter().map(|it| expand_option(it, &known)).collect();
        for option in &options {
            let name = option_name(option);
            if INITDB_FORBIDDEN.contains(&name) || !known.contains(name) {
                return Err(problem!(
                    "bootstrap.initdb: option `--{name}` cannot be given to initdb; remove it"
                ));
            }
        }
        let bootstrap_marker = BootstrapMarker::of_initdb();
        let target = self.begin_populate(&bootstrap_marker.text()).await?;
        let mut options = self.with_usable_waldir(options).await?;
        let sync = BulkSync::begin(self, &target.path, &mut options).await?;
        let mut program = self.initdb_program().args(initdb_arguments(&options, superuser));
        if let Some(password) = password {
            program = program.secret_arg("pwfile", &format!("{}\n", password.0))?;
        }
        let output = program.arg("-D").arg(&target.path).run().await?;
        if let Some(sync) = sync {
            Box::pin(sync.finish(self)).await?;
        }
        self.finish_populate(target, bootstrap_marker.at(Phase::Restored).text()).await?;
        // initdb has set the mode of the staging directory only, if one was used.
        self.apply_group_access(false).await?;
        Ok(output)
    }

    /// Returns an initdb command that runs in the daemon's locale. Unless an option overrides them,
    /// the cluster inherits its locale and encoding from there, as with Patroni or a manual initdb.
    fn initdb_program(&self) -> Program {
        Program::new(self.program("initdb"), &self.state_dir, self.run_as.as_ref())
            .with_account_name()
            .reported_as(CommandKind::Tool, "initdb")
    }

    /// Creates and seals an empty cluster for a test.
    #[cfg(feature = "testing")]
    pub async fn initdb(
        &self,
        options: &[String],
        superuser: &str,
        password: Option<&Secret>,
    ) -> Result<(), Problem> {
        self.begin_initdb(options, superuser, password).await?;
        self.seal().await
    }

    /// Runs a custom bootstrap method. Check its result with [`Server::verify_copy`].
    pub async fn custom_bootstrap(
        &self,
        method: &CustomMethod,
        scope: &str,
    ) -> Result<Output, Problem> {
        let arguments = bootstrap_arguments(method, scope, &self.data_dir);
        // An invalid command line must fail before the data directory is marked.
        self.script(&method.command)?;
        let program = async {
            let staging = self.stage_for(&method.command).await?;
            staging.program(self, &method.command, &arguments)
        };
        let completion = async {
            let server = self.clone();
            self.held.changing(move || server.unstage_data_dir()).await?
        };
        self.run_bootstrap_method(method, program, completion).await
    }

    /// Runs the `program` of a method, which is awaited once the data directory is marked as
    /// unfinished. `completion` is awaited after a success, before the result is made durable.
    pub(crate) async fn run_bootstrap_method(
        &self,
        method: &CustomMethod,
        program: impl Future<Output = Result<Program, Problem>>,
        completion: impl Future<Output = Result<(), Problem>>,
    ) -> Result<Output, Problem> {
        let bootstrap_marker = BootstrapMarker::of_method(method);
        self.kill_bootstrap_method().await?;
        let absent = !self.files().exists(&self.data_dir)?;
        let target = self.begin_restore(&bootstrap_marker.text()).await?;
        let server = self.clone();
        self.held.changing(move || server.move_generated_conf_aside()).await??;
        let program = program.await?.measured_by(&RunningStep::begin(Step::Restore));
        let program =
            self.filling_data_dir(program).reported_as(CommandKind::BootstrapMethod, &method.name);
        let result = program.env(PROCESS_TAG_VARIABLE, self.process_tag()).run().await;
        self.kill_bootstrap_method().await?;
        if result.is_err() {
            self.make_absent_data_dir().await;
            let server = self.clone();
            // If this fails, the next attempt cleans up.
            self.held
                .changing(move || server.clear_generated_conf())
                .await
                .and_then(|done| done)
                .ok();
        }
        let output = result?;
        if absent && self.data_dir.is_symlink() {
            // The guard identifies the server by its working directory.
            return Err(problem!(
                "{} became a symbolic link during bootstrap; create the link beforehand so that \
                 Surus knows which directory to guard",
                self.data_dir.display()
            ));
        }
        completion.await?;
        self.finish_restore(target, bootstrap_marker.at(Phase::Restored).text()).await?;
        Ok(output)
    }

    fn process_tag(&self) -> String {
        format!("bootstrap {}", self.data_dir.display())
    }

    /// Kills all processes of a bootstrap method, and waits until they have exited.
    pub(crate) async fn kill_bootstrap_method(&self) -> Result<(), Problem> {
        kill_tagged_processes(&self.process_tag()).await.map(drop)
    }

    /// Runs the operator's script against the new cluster. `dsn` is a keyword/value connection
    /// string without a password, and `passfile` is the password file line.
    pub async fn post_bootstrap(
        &self,
        command: &str,
        dsn: &str,
        passfile: &str,
    ) -> Result<Output, Problem> {
        let _lent = self.add_temporary_passwords(passfile).await?;
        let mut program = self.script(command)?.arg(dsn).env("PGOPTIONS", POST_BOOTSTRAP_OPTIONS);
        if let Some((name, path)) = self.passfile_env(passfile) {
            program = program.env(name, path);
        }
        // The script may only be waiting for a long statement.
        if let Ok(Some(postmaster)) = self.postmaster_handle().await {
            let pid = postmaster.pid;
            let earlier = blocking(move || activity::family(pid)).await?;
            program = program.with_indirect_work(move || work_of_new_sessions(pid, &earlier));
        }
        program.reported_as(CommandKind::PostBootstrap, "post_bootstrap").run().await
    }
}

/// Measures the server's processes that are neither idle nor among the `earlier` ones.
fn work_of_new_sessions(postmaster: i32, earlier: &[i32]) -> Option<u64> {
    let is_idle = |pid: i32| {
        let title = procfs::read(pid, "cmdline").ok().flatten().unwrap_or_default();
        String::from_utf8_lossy(&title).trim_end_matches(['\0', ' ']).ends_with(" idle")
    };
    let mut processes = activity::family(postmaster);
    processes.retain(|pid| !earlier.contains(pid) && !is_idle(*pid));
    activity::work(&processes)
}

/// Returns the arguments for initdb: the configured options and the superuser name.
pub fn initdb_arguments(options: &[String], superuser: &str) -> Vec<String> {
    let user = (!superuser.is_empty()).then(|| format!("--username={superuser}"));
    options.iter().cloned().chain(user).collect()
}

/// Returns the connection string for post_bootstrap. The password is passed through PGPASSFILE.
pub fn script_dsn(to: &Connection) -> String {
    let port = to.port.to_string();
    let first = [
        ("dbname", to.database.as_str()),
        ("user", to.user.as_str()),
        ("host", to.host.as_str()),
        ("port", port.as_str()),
    ];
    let own = to.options.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    conninfo(first.into_iter().chain(own.filter(|(key, _)| *key != "sslpassword")))
}

impl Server {
    /// Returns the connection settings for an external command that runs as the PostgreSQL OS user.
    /// The Unix socket is used if Surus's own sessions use it.
    ///
    /// # Errors
    /// Returns an error if the lock file cannot be read.
    pub async fn script_connection(&self) -> Result<Connection, Problem> {
        let mut to = self.connection.clone();
        if let Some(fallback) = to.fallback() {
            let by_tcp = Connection { socket: None, ..to.clone() };
            let is_denied = Session::open(&by_tcp, "Surus").await.is_err_and(|it| it.is_denied());
            to = if is_denied { fallback } else { by_tcp };
        }
        if to.socket.is_some() {
            let server = self.clone();
            let file = blocking(move || server.postmaster().pid_file()).await??;
            if let Some(dir) = file.and_then(|file| file.socket_dir) {
                to.host = dir;
            }
        }
        Ok(to)
    }

    /// Returns `to` with a host name for which libpq's `verify-full` accepts the server. The
    /// certificate may contain only one of the server's names, and libpq checks only the given one.
    ///
    /// Returns `to` unchanged if `verify-full` is not in effect or psql cannot connect under any
    /// name. `passfile` returns the password file lines for a connection.
    pub async fn with_verified_host(
        &self,
        to: Connection,
        passfile: impl Fn(&Connection) -> String,
    ) -> Connection {
        if to.host.starts_with('/') || keyword(&to.options, "sslmode") != Some("verify-full") {
            return to;
        }
        let found = tokio::net::lookup_host((to.host.as_str(), to.port)).await;
        let Some(address) = found.ok().and_then(|mut found| found.next()) else { return to };
        let named = |host: &str| {
            let mut options = to.options.clone();
            options.push(("hostaddr".to_owned(), address.ip().to_string()));
            Connection { host: host.to_owned(), options, ..to.clone() }
        };
        let other_names = std::iter::once("localhost").chain(to.public_host.as_deref());
        for candidate in std::iter::once(to.clone()).chain(other_names.map(named)) {
            if self.can_connect(&candidate, &passfile(&candidate)).await {
                return candidate;
            }
        }
        to
    }

    async fn can_connect(&self, to: &Connection, passfile: &str) -> bool {
        let Ok(_lent) = self.add_temporary_passwords(passfile).await else { return false };
        let mut psql = self.tool("psql").args(["-X", "-w", "-c", "SELECT 1", "-d"]);
        if let Some((name, path)) = self.passfile_env(passfile) {
            psql = psql.env(name, path);
        }
        psql.arg(script_dsn(to)).timeout(TOOL_TIMEOUT).run().await.is_ok()
    }
}

/// Kills processes of the bootstrap method that left its process group and might continue to write.
async fn kill_tagged_processes(tag: &str) -> Result<usize, Problem> {
    let variable = format!("{PROCESS_TAG_VARIABLE}={tag}");
    blocking(move || kill_all(|| procfs::processes_with_env(&variable), false, CHILD_EXIT_TIMEOUT))
        .await?
}

/// Returns the arguments of a custom method: `--scope` and `--datadir` unless `no_params` is set,
/// followed by the other keys of its section.
pub fn bootstrap_arguments(method: &CustomMethod, scope: &str, data_dir: &Path) -> Vec<String> {
    let mut arguments = Vec::new();
    if !method.no_params {
        arguments.push(format!("--scope={scope}"));
        arguments.push(format!("--datadir={}", data_dir.display()));
    }
    let ours = |key: &str| {
        matches!(
            key,
            "command"
                | "no_params"
                | "keep_existing_recovery_conf"
                | "recovery_conf"
                | "scope"
                | "datadir"
        )
    };
    let extra = method.extra.iter().filter(|(key, _)| !ours(key));
    arguments.extend(extra.map(|(key, value)| format!("--{key}={value}")));
    arguments
}

#[cfg(test)]
mod tests;

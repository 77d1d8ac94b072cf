//! `surus barman recover | config-switch`: controls a Barman server through its pg-backup-api, with
//! the arguments and exit codes of `patroni_barman`. This command supports only plain HTTP, not
//! TLS.
use std::fs::File;
use std::io::Write;
use std::thread;
use std::time::Duration;

use clap::{Args, Command, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use serde_json::{Value, json};
use surus_host::rest_client::plain_agent;
use surus_pure::problem::{Problem, ResultExt, problem};

const NO_COMMAND: i32 = 255;
const API_NOT_OK: i32 = 254;
const SWITCH_POLL: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Restore a backup from a Barman server or switch its configuration model.
#[derive(Parser, Debug)]
#[command(name = "surus barman", args_override_self = true)]
pub(crate) struct BarmanArgs {
    /// URL of the pg-backup-api, for example http://localhost:7480
    #[arg(long)]
    api_url: String,
    /// Not supported, because this command does not use TLS; specifying it is an error
    #[arg(long)]
    cert_file: Option<String>,
    /// Not supported, because this command does not use TLS; specifying it is an error
    #[arg(long)]
    key_file: Option<String>,
    /// Seconds to wait between retries
    #[arg(long, default_value_t = 2)]
    retry_wait: u64,
    /// Maximum number of retries of a failed request
    #[arg(long, default_value_t = 5)]
    max_retries: u32,
    /// Write messages to this file instead of standard error
    #[arg(long)]
    log_file: Option<String>,
    #[command(subcommand)]
    task: Option<Task>,
}

#[derive(Subcommand, Debug)]
enum Task {
    /// Make Barman restore a backup into a directory on this machine
    Recover(Recover),
    /// Make Barman switch its configuration model; intended for use as a callback
    ConfigSwitch(ConfigSwitch),
}

#[derive(Args, Debug)]
struct Recover {
    /// Name of the server in the Barman configuration
    #[arg(long)]
    barman_server: String,
    /// ID of the backup to restore
    #[arg(long, default_value = "latest")]
    backup_id: String,
    /// SSH command that Barman uses to connect to this machine
    #[arg(long)]
    ssh_command: String,
    /// Directory to restore into
    #[arg(long, visible_alias = "data-directory")]
    datadir: String,
    /// Seconds to wait between status checks
    #[arg(long, default_value_t = 10)]
    loop_wait: u64,
}

#[derive(Args, Debug)]
struct ConfigSwitch {
    /// Callback name, as passed to every callback
    action: String,
    /// Role of this node, as passed to every callback
    role: String,
    /// Cluster name, as passed to every callback
    cluster: String,
    /// Name of the server in the Barman configuration
    #[arg(long)]
    barman_server: String,
    /// Configuration model to apply
    #[arg(long, required_unless_present = "reset", conflicts_with = "reset")]
    barman_model: Option<String>,
    /// Deactivate the current configuration model
    #[arg(long)]
    reset: bool,
    /// Role change on which to switch the model
    #[arg(long, value_enum, default_value_t = When::Promoted)]
    switch_when: When,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum When {
    Promoted,
    Demoted,
    Always,
}

/// The outcome of a Barman operation.
enum OperationOutcome {
    Done,
    Failed,
    /// The request failed, or the final status could not be retrieved.
    NoResponse,
}

/// Runs `surus barman` with the arguments that follow `barman`, and returns the exit code.
///
/// `command` is the parser, to which the caller may have added help texts.
pub(crate) fn run(command: Command, arguments: &[String]) -> i32 {
    let known = known_arguments(arguments);
    let switches = known.iter().any(|arg| arg == "config-switch");
    let names = std::iter::once(String::from("surus barman")).chain(known);
    let matches = command.try_get_matches_from(names);
    match matches.and_then(|matches| BarmanArgs::from_arg_matches(&matches)) {
        Ok(args) => perform(args),
        Err(error) => {
            let _ = error.print();
            if switches && error.use_stderr() { 4 } else { error.exit_code() }
        }
    }
}

/// Runs a parsed command and returns the exit code.
pub(crate) fn perform(args: BarmanArgs) -> i32 {
    let switches = matches!(args.task, Some(Task::ConfigSwitch(_)));
    let api = match args.check_plain_http().and_then(|()| Api::new(&args)) {
        Ok(api) => api,
        Err(problem) => {
            eprintln!("{problem}");
            return if switches { 4 } else { 1 };
        }
    };
    match args.task {
        None => {
            let _ = BarmanArgs::command().print_help();
            NO_COMMAND
        }
        Some(Task::ConfigSwitch(task)) if !task.is_due() => 1,
        Some(task) => api.check().unwrap_or_else(|| api.perform(&task)),
    }
}

impl BarmanArgs {
    /// Rejects options that require TLS. Ignoring them would remove protection that the operator
    /// relies on.
    fn check_plain_http(&self) -> Result<(), Problem> {
        let requested = [
            ("--cert-file", self.cert_file.is_some()),
            ("--key-file", self.key_file.is_some()),
            ("an https --api-url", self.api_url.starts_with("https:")),
        ];
        match requested.iter().find(|(_, given)| *given) {
            None => Ok(()),
            Some((what, _)) => Err(problem!(
                "{what} requires TLS, which surus barman does not support; specify the http \
                 address of pg-backup-api or of a tunnel to it"
            )),
        }
    }
}

/// Returns the arguments without unknown options. Replica creation methods and callbacks are passed
/// more options than this command uses.
fn known_arguments(arguments: &[String]) -> Vec<String> {
    let command = BarmanArgs::command();
    let all = std::iter::once(&command).chain(command.get_subcommands());
    let names = all.flat_map(|command| command.get_arguments());
    let names = names.filter_map(|argument| argument.get_long_and_visible_aliases()).flatten();
    let names: Vec<&str> = names.chain(["help"]).collect();
    let is_known = |arg: &&String| {
        let name = arg.split('=').next().unwrap_or_default();
        name.strip_prefix("--").is_none_or(|name| names.contains(&name))
    };
    arguments.iter().filter(is_known).cloned().collect()
}

impl ConfigSwitch {
    fn is_due(&self) -> bool {
        match self.switch_when {
            When::Always => true,
            When::Promoted => matches!(self.role.as_str(), "primary" | "promoted" | "master"),
            When::Demoted => matches!(self.role.as_str(), "replica" | "demoted"),
        }
    }

    fn operation(&self) -> Value {
        match &self.barman_model {
            Some(model) => json!({"type": "config_switch", "model_name": model}),
            None => json!({"type": "config_switch", "reset": true}),
        }
    }
}

struct Api {
    agent: ureq::Agent,
    base: String,
    retries: u32,
    retry_interval: Duration,
    log: Option<File>,
}

impl Api {
    fn new(args: &BarmanArgs) -> Result<Api, Problem> {
        let open = |path: &String| {
            let file = File::options().create(true).append(true).open(path);
            file.context(format_args!("--log-file {path}"))
        };
        let log = args.log_file.as_ref().map(open).transpose()?;
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(RESPONSE_TIMEOUT))
            .http_status_as_error(false)
            .build();
        Ok(Api {
            agent: plain_agent(config),
            base: args.api_url.trim_end_matches('/').to_owned(),
            retries: args.max_retries,
            retry_interval: Duration::from_secs(args.retry_wait),
            log,
        })
    }

    /// Writes a timestamped line to the log file. Falls back to standard error if there is no log
    /// file or the disk is full.
    fn log_message(&self, message: &str) {
        let line = format!("{} {message}\n", surus_host::os::clock::wall());
        let written = self.log.as_ref().map(|mut file| file.write_all(line.as_bytes()));
        if !matches!(written, Some(Ok(()))) {
            eprintln!("{message}");
        }
    }

    /// Checks the API status. Returns an exit code if the API does not respond with OK, or `None`
    /// if it is usable.
    fn check(&self) -> Option<i32> {
        match self.get("status") {
            Ok(text) if text.trim().trim_matches('"') == "OK" => None,
            Ok(text) => {
                self.log_message(&format!(
                    "pg-backup-api returned status `{}` instead of OK",
                    text.trim()
                ));
                Some(API_NOT_OK)
            }
            Err(problem) => {
                self.log_message(&format!(
                    "could not reach pg-backup-api at {}: {problem}",
                    self.base
                ));
                Some(1)
            }
        }
    }

    fn perform(&self, task: &Task) -> i32 {
        match task {
            Task::Recover(task) => {
                let operation = json!({"type": "recovery", "backup_id": task.backup_id,
                    "remote_ssh_command": task.ssh_command,
                    "destination_directory": task.datadir});
                let poll = Duration::from_secs(task.loop_wait);
                match self.run_operation(&task.barman_server, &operation, poll) {
                    OperationOutcome::Done => 0,
                    OperationOutcome::Failed => 1,
                    OperationOutcome::NoResponse => 2,
                }
            }
            Task::ConfigSwitch(task) => {
                match self.run_operation(&task.barman_server, &task.operation(), SWITCH_POLL) {
                    OperationOutcome::Done => 0,
                    OperationOutcome::Failed => 2,
                    OperationOutcome::NoResponse => 3,
                }
            }
        }
    }

    /// Starts an operation and waits for it to finish.
    fn run_operation(&self, server: &str, operation: &Value, poll: Duration) -> OperationOutcome {
        let path = format!("servers/{server}/operations");
        let operation_id = self.with_retries(|| {
            let answer = self.post(&path, operation)?;
            answer["operation_id"]
                .as_str()
                .map(str::to_owned)
                .ok_or("the response has no operation_id".into())
        });
        let Some(id) = operation_id else { return OperationOutcome::NoResponse };
        loop {
            let requested = self.with_retries(|| {
                let answer: Value = serde_json::from_str(&self.get(&format!("{path}/{id}"))?)
                    .map_err(|error| error.to_string())?;
                match answer["status"].as_str() {
                    Some(status @ ("IN_PROGRESS" | "DONE" | "FAILED")) => Ok(status.to_owned()),
                    _ => Err(problem!("the response has no valid status: {answer}")),
                }
            });
            match requested.as_deref() {
                None => return OperationOutcome::NoResponse,
                Some("DONE") => {
                    self.log_message(&format!("Barman operation {id} completed"));
                    return OperationOutcome::Done;
                }
                Some("FAILED") => {
                    self.log_message(&format!(
                        "Barman operation {id} failed; see the Barman log for the reason"
                    ));
                    return OperationOutcome::Failed;
                }
                Some(_) => thread::sleep(poll),
            }
        }
    }

    fn with_retries<T>(&self, ask: impl Fn() -> Result<T, Problem>) -> Option<T> {
        for attempt in 0..=self.retries {
            if attempt > 0 {
                thread::sleep(self.retry_interval);
            }
            match ask() {
                Ok(answer) => return Some(answer),
                Err(problem) => self.log_message(&format!("pg-backup-api: {problem}")),
            }
        }
        None
    }

    fn get(&self, path: &str) -> Result<String, Problem> {
        body_of(self.agent.get(format!("{}/{path}", self.base)).call())
    }

    fn post(&self, path: &str, body: &Value) -> Result<Value, Problem> {
        let request = self.agent.post(format!("{}/{path}", self.base));
        let request = request.header("Content-Type", "application/json");
        let text = body_of(request.send(body.to_string()))?;
        serde_json::from_str(&text).map_err(|error| error.to_string().into())
    }
}

/// Returns the body of a successful response. The error includes the API's explanation, because the
/// status is 404 for both an unknown server and an unknown backup.
fn body_of(
    response: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
) -> Result<String, Problem> {
    let mut response = response.map_err(|error| error.to_string())?;
    let text = response.body_mut().read_to_string().map_err(|error| error.to_string())?;
    let status = response.status();
    if status.is_success() {
        return Ok(text);
    }
    let body: Value = serde_json::from_str(&text).unwrap_or_default();
    let reason = body["error"].as_str().map(|reason| format!(": {reason}"));
    Err(problem!("HTTP status {}{}", status.as_u16(), reason.unwrap_or_default()))
}

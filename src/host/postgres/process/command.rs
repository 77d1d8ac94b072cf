//! Runs external commands so that they cannot outlive their operation.
//!
//! Each command runs in a separate process group and is tagged through its environment. It is
//! killed when the daemon dies (PDEATHSIG) or when the future that runs it is dropped. When the
//! command exits, the rest of its process group is killed.
//!
//! PDEATHSIG is tied to the *thread* that starts the command. Run commands on a reactor thread that
//! lives as long as the daemon, never inside `spawn_blocking`.
mod group;
mod last_lines;
mod measure;
mod output;
mod passwd_entry;
mod script;

use std::ffi::OsString;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use tokio::process::Command;

use crate::os::account::Account;
use crate::os::environment::{clean_environment, remove_libpq_overrides};
use crate::os::procfs;
use crate::progress::RunningStep;
use crate::progress::commands::RunningCommand;
use group::{Group, watch};
use measure::{IndirectWork, Meter};
use surus_pure::api::format::strip_output::TIMED_OUT;
use surus_pure::cluster::facts::wait::{CommandKind, CommandReport};
use surus_pure::config::command_words;
use surus_pure::problem::{Problem, ResultExt, problem};

pub use output::{OnLine, Output, Stream, TAIL_LINES, quoted};

/// An external command not yet started. Pass secrets through files or `env`, never `args`.
#[derive(Clone, Debug)]
pub struct Program {
    argv: Vec<OsString>,
    env: Vec<(String, String)>,
    run_as: Option<Account>,
    timeout: Option<Duration>,
    /// State directory, used as the tag that identifies orphaned processes. If `None`, background
    /// processes may outlive the command.
    mark: Option<String>,
    secret: Option<Arc<OwnedFd>>,
    /// An in-memory file with the standard input, which is otherwise empty.
    input: Option<Arc<OwnedFd>>,
    /// The file that receives the standard output, which is otherwise read line by line.
    output: Option<Arc<OwnedFd>>,
    /// User namespace mapping, if any, under which the command sees a different uid.
    uid_map: Option<String>,
    dir: Option<PathBuf>,
    step: Option<RunningStep>,
    /// The kind and the name under which the node reports the command if it takes long.
    label: Option<(CommandKind, String)>,
    indirect_work: Option<IndirectWork>,
}

impl Program {
    /// Creates a command without arguments. `mark` is the state directory, which identifies
    /// orphaned processes after a crash.
    pub fn new(program: impl Into<OsString>, mark: &Path, run_as: Option<&Account>) -> Program {
        Program {
            argv: vec![program.into()],
            env: Vec::new(),
            run_as: run_as.cloned(),
            timeout: None,
            mark: Some(mark.display().to_string()),
            secret: None,
            input: None,
            output: None,
            uid_map: None,
            dir: None,
            step: None,
            label: None,
            indirect_work: None,
        }
    }

    /// Creates a command by splitting a command line with shell quoting rules, without a shell.
    /// Such a command is the operator's, so it is reported if it takes long.
    pub fn from_command_line(
        command: &str,
        mark: &Path,
        run_as: Option<&Account>,
    ) -> Result<Program, Problem> {
        let open_quote = || {
            let redacted = surus_pure::config::public::without_arguments(command);
            format!("`{redacted}` has an unterminated quote; add the closing quote")
        };
        let mut words = command_words(command).ok_or_else(open_quote)?.into_iter();
        let first = words.next().ok_or("the command is empty; specify a program")?;
        let program = Program::new(first, mark, run_as).args(words);
        let name = program.name();
        Ok(program.reported_as(CommandKind::Other, &name))
    }

    pub fn arg(mut self, arg: impl Into<OsString>) -> Program {
        self.argv.push(arg.into());
        self
    }

    pub fn args<T: Into<OsString>>(mut self, args: impl IntoIterator<Item = T>) -> Program {
        self.argv.extend(args.into_iter().map(Into::into));
        self
    }

    pub fn env(mut self, name: &str, value: impl Into<String>) -> Program {
        self.env.push((name.to_owned(), value.into()));
        self
    }

    /// Adds `--name=FILE`, an in-memory file with `secret` that only this command can open.
    pub fn secret_arg(self, name: &str, secret: &str) -> Result<Program, Problem> {
        let fd = in_memory(secret)
            .context(format_args!("could not create an in-memory file for --{name}"))?;
        let mut program = self.arg(format!("--{name}=/proc/self/fd/{}", fd.as_raw_fd()));
        program.secret = Some(Arc::new(fd));
        Ok(program)
    }

    /// Sets the standard input, which may contain secrets.
    pub(crate) fn input(mut self, text: &str) -> Result<Program, Problem> {
        let fd = in_memory(text).context("could not create an in-memory file for the input")?;
        self.input = Some(Arc::new(fd));
        Ok(self)
    }

    /// Sends the standard output to `file`, which stays open until the command has ended.
    pub(crate) fn output_to(mut self, file: OwnedFd) -> Program {
        self.output = Some(Arc::new(file));
        self
    }

    /// Lets background processes keep running after the command has exited on its own. They are
    /// still killed if the command itself is killed.
    pub fn allow_background_processes(mut self) -> Program {
        self.mark = None;
        self
    }

    /// Maps a uid without a user name to a named user, if the kernel allows it. This is unnecessary
    /// if the daemon runs as root, because commands then run as a named user.
    pub fn with_account_name(mut self) -> Program {
        self.uid_map = if self.run_as.is_none() { passwd_entry::uid_map() } else { None };
        self
    }

    pub(crate) fn current_dir(mut self, dir: &Path) -> Program {
        self.dir = Some(dir.to_owned());
        self
    }

    /// Counts the work of the command and of its descendants as progress of `step`.
    pub(crate) fn measured_by(mut self, step: &RunningStep) -> Program {
        self.step = Some(step.clone());
        self
    }

    /// Lets the node report the command if it takes long. Only the first word of `name` is shown,
    /// because the name of a replica method can be a command line.
    pub(crate) fn reported_as(mut self, kind: CommandKind, name: &str) -> Program {
        let word = name.split_whitespace().next().unwrap_or_default();
        self.label = Some((kind, word.to_owned()));
        self
    }

    /// Counts a change of `measure` as activity of the command, for which other processes may work.
    pub(crate) fn with_indirect_work(
        mut self,
        measure: impl Fn() -> Option<u64> + Send + Sync + 'static,
    ) -> Program {
        self.indirect_work = Some(IndirectWork(Arc::new(measure)));
        self
    }

    pub fn timeout(mut self, limit: Duration) -> Program {
        self.timeout = Some(limit);
        self
    }

    /// Returns the program's path if no executable is there. A bare name is searched for in PATH.
    pub fn missing(&self) -> Option<String> {
        self.executable().is_none().then(|| self.display_path())
    }

    /// Returns the program's path if it is a script with CRLF line ends.
    pub(crate) fn with_crlf(&self) -> Option<String> {
        self.executable().is_some_and(|path| script::has_crlf(&path)).then(|| self.display_path())
    }

    fn executable(&self) -> Option<PathBuf> {
        use std::os::unix::fs::PermissionsExt;
        let is_executable = |path: &Path| {
            let meta = std::fs::metadata(path);
            meta.is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
        };
        let program = Path::new(&self.argv[0]);
        if program.components().count() > 1 {
            return is_executable(program).then(|| program.to_owned());
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&path).map(|dir| dir.join(program)).find(|it| is_executable(it))
    }

    /// Returns the program's file name, for use in messages.
    pub fn name(&self) -> String {
        let name = Path::new(&self.argv[0]).file_name();
        name.map_or_else(|| "program".into(), |name| name.to_string_lossy().into_owned())
    }

    /// Runs the command to completion. A non-zero exit code is an error with the last output lines.
    pub async fn run(self) -> Result<Output, Problem> {
        self.run_with(&mut |_, _| true).await
    }

    /// Like [`Program::run`], but calls `on_line` for every line as it arrives.
    pub async fn run_with(self, on_line: OnLine<'_>) -> Result<Output, Problem> {
        let name = self.name();
        self.run_any(on_line).await?.successful(&name)
    }

    /// Like [`Program::run_with`], but a non-zero exit code is not an error.
    pub async fn run_any(self, on_line: OnLine<'_>) -> Result<Output, Problem> {
        let (name, timeout) = (self.name(), self.timeout);
        let mut child = self.command().spawn().map_err(|error| self.start_error(&error))?;
        let mut group = Group::of(&child, self.mark.is_none());
        let mut output = Output::default();
        let pid = child.id().map(u32::cast_signed);
        let reported = pid.and_then(|pid| self.begin_report(pid));
        let meter = Meter {
            step: self.step.as_ref(),
            command: reported.as_ref(),
            indirect_work: self.indirect_work.as_ref(),
        };
        let watching = watch(&mut child, &mut group, &mut output, on_line, reported.as_ref());
        let work = async {
            tokio::select! {
                status = watching => status,
                never = meter.run(pid) => match never {},
            }
        };
        let result = match timeout {
            None => work.await,
            Some(limit) => match tokio::time::timeout(limit, work).await {
                Ok(result) => result,
                Err(_) => {
                    drop(group);
                    output.tail.append(&mut output.last_lines.unfinished);
                    let details = quoted(&output.tail);
                    return Err(problem!("{name} {TIMED_OUT}{limit:?}{details}"));
                }
            },
        };
        let status = result.context(format_args!("could not wait for {name}"))?;
        output.code = code(status);
        // env(1) and shells start, but then reject the carriage return in their argument.
        if [2, 127].contains(&output.code) && self.with_crlf().is_some() {
            output.take(Stream::Stderr, script::CRLF, &mut |_, _| true);
        }
        Ok(output)
    }

    fn begin_report(&self, process_group: i32) -> Option<RunningCommand> {
        let (kind, name) = self.label.clone()?;
        Some(RunningCommand::begin(CommandReport {
            kind,
            name,
            process_group,
            elapsed_s: 0,
            idle_s: 0,
            limit_s: self.timeout.map(|limit| limit.as_secs()),
            last_lines: Vec::new(),
        }))
    }

    fn start_error(&self, error: &std::io::Error) -> Problem {
        // A missing working directory causes the same error.
        let has_dir = self.dir.as_ref().is_none_or(|dir| dir.exists());
        let path = self.executable().filter(|_| has_dir);
        let cause = path.and_then(|path| script::explain(&path, error));
        let cause = cause.map_or_else(|| error.to_string(), str::to_owned);
        problem!("could not start {}: {cause}", self.display_path())
    }

    fn display_path(&self) -> String {
        PathBuf::from(&self.argv[0]).display().to_string()
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.argv[0]);
        command
            .args(&self.argv[1..])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        clean_environment(command.as_std_mut(), self.run_as.as_ref());
        // Request English messages, because secrets in the output are detected by English labels
        // such as libpq's `DETAIL`. The locale is kept, so that a cluster created by a script
        // inherits the daemon's locale.
        command.env("LANGUAGE", "en");
        if let Some(dir) = &self.dir {
            command.current_dir(dir);
        }
        if self.env.iter().any(|(name, _)| name == "PGPASSFILE") {
            remove_libpq_overrides(command.as_std_mut());
        }
        if let Some(mark) = &self.mark {
            command.env(procfs::OPERATION_VARIABLE, mark).env(procfs::RUN_ID, procfs::run_id());
        }
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        let (run_as, parent) = (self.run_as.clone(), rustix::process::getpid());
        let (secret, uid_map) = (self.secret.clone(), self.uid_map.clone());
        let redirected = [(self.input.clone(), 0), (self.output.clone(), 1)];
        // SAFETY: only async-signal-safe system calls on memory prepared before the fork.
        unsafe {
            command.pre_exec(move || {
                if let Some(account) = &run_as {
                    account.assume()?;
                }
                if let Some(uid_map) = &uid_map {
                    passwd_entry::enter(uid_map);
                }
                // Set this after changing the user ID, which would clear it.
                rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
                if let Some(fd) = &secret {
                    rustix::io::fcntl_setfd(fd, rustix::io::FdFlags::empty())?;
                }
                for (fd, to) in &redirected {
                    if fd.as_ref().is_some_and(|fd| libc::dup2(fd.as_raw_fd(), *to) < 0) {
                        return Err(std::io::Error::last_os_error());
                    }
                }
                if rustix::process::getppid() != Some(parent) {
                    return Err(std::io::ErrorKind::Interrupted.into());
                }
                Ok(())
            });
        }
        command
    }
}

/// Returns the `name` in `--name=value`.
pub fn option_name(option: &str) -> &str {
    let name = option.trim_start_matches('-');
    name.split('=').next().unwrap_or(name)
}

/// Expands an abbreviated long option as getopt_long(3) does, if exactly one of the `known` names
/// starts with it. Returns any other option unchanged.
pub(crate) fn expand_option(option: &str, known: &std::collections::BTreeSet<String>) -> String {
    let name = option_name(option);
    let mut candidates = known.iter().filter(|full| !name.is_empty() && full.starts_with(name));
    match (candidates.next(), candidates.next()) {
        (Some(full), None) => option.replacen(name, full, 1),
        _ => option.to_owned(),
    }
}

/// Puts a secret into a memory file; any account that inherits the descriptor can read it.
fn in_memory(secret: &str) -> std::io::Result<OwnedFd> {
    let fd = rustix::fs::memfd_create("surus-secret", rustix::fs::MemfdFlags::CLOEXEC)?;
    let file = std::fs::File::from(fd);
    file.write_all_at(secret.as_bytes(), 0)?;
    Ok(file.into())
}

fn code(status: ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt;
    status.code().or_else(|| status.signal().map(|signal| -signal)).unwrap_or(-1)
}

#[cfg(test)]
mod tests;

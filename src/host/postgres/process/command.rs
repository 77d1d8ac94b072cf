//! Running a program so that it cannot outlive its operation.
//!
//! Each runs in its own process group with a mark in its environment, dies when the daemon dies
//! (PDEATHSIG) and when the future that runs it is dropped. The rest of its group is killed when it
//! ends. PDEATHSIG follows the *thread* that starts the program: run this on a reactor thread that
//! lives as long as the daemon, never inside `spawn_blocking`.
mod group;
mod output;
mod passwd_entry;

use std::ffi::OsString;
use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use tokio::process::Command;

use crate::log::redact;
use crate::os::account::Account;
use crate::os::environment::{clean_environment, without_other_logins};
use crate::os::procfs;
use group::{Group, watch};
use surus_pure::config::command_words;
use surus_pure::problem::{Problem, ResultExt, problem};

pub use output::{OnLine, Output, Stream, TAIL_LINES, quoted};

/// A program that is about to run. Pass secrets by files or `env`, never by `args`.
#[derive(Clone, Debug)]
pub struct Program {
    argv: Vec<OsString>,
    env: Vec<(String, String)>,
    run_as: Option<Account>,
    timeout: Option<Duration>,
    /// State directory, by which leftovers are recognised; `None`: what it starts may live on.
    mark: Option<String>,
    secret: Option<Arc<OwnedFd>>,
    /// By it the program sees its own uid as another one; `None`: as it is.
    uid_map: Option<String>,
}

impl Program {
    /// A program without arguments. `mark` is the state directory, by which leftovers are
    /// recognised after a crash.
    pub fn new(program: impl Into<OsString>, mark: &Path, run_as: Option<&Account>) -> Program {
        Program {
            argv: vec![program.into()],
            env: Vec::new(),
            run_as: run_as.cloned(),
            timeout: None,
            mark: Some(mark.display().to_string()),
            secret: None,
            uid_map: None,
        }
    }

    /// The words of a shell-like command line, without a shell.
    pub fn from_words(
        command: &str,
        mark: &Path,
        run_as: Option<&Account>,
    ) -> Result<Program, Problem> {
        let open_quote = || {
            let told = redact::shown(command).unwrap_or_default();
            format!("`{told}` has an open quote: close it")
        };
        let mut words = command_words(command).ok_or_else(open_quote)?.into_iter();
        let first = words.next().ok_or("a command is empty: name a program")?;
        Ok(Program::new(first, mark, run_as).args(words))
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

    /// Adds `--name=FILE`, where FILE holds `secret` in memory that only this program can open.
    pub fn secret_arg(self, name: &str, secret: &str) -> Result<Program, Problem> {
        let fd = in_memory(secret).context(format_args!("no memory for --{name}"))?;
        let mut program = self.arg(format!("--{name}=/proc/self/fd/{}", fd.as_raw_fd()));
        program.secret = Some(Arc::new(fd));
        Ok(program)
    }

    /// Leaves alone what it started in the background, once it has ended by itself: that is no
    /// part of its work. It still dies with it when the program is ended before.
    pub fn leaves_background(mut self) -> Program {
        self.mark = None;
        self
    }

    /// Gives it a name for its account where that has none and the kernel allows it. Root's programs run as an account
    /// that has one.
    pub fn with_account_name(mut self) -> Program {
        self.uid_map = if self.run_as.is_none() { passwd_entry::uid_map() } else { None };
        self
    }

    pub fn timeout(mut self, limit: Duration) -> Program {
        self.timeout = Some(limit);
        self
    }

    /// The program's path, if no executable is there; a name without a slash is searched in PATH.
    pub fn missing(&self) -> Option<String> {
        use std::os::unix::fs::PermissionsExt;
        let runs = |path: &Path| {
            let meta = std::fs::metadata(path);
            meta.is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
        };
        let program = Path::new(&self.argv[0]);
        let found = if program.components().count() > 1 {
            runs(program)
        } else {
            let path = std::env::var_os("PATH").unwrap_or_default();
            std::env::split_paths(&path).any(|dir| runs(&dir.join(program)))
        };
        (!found).then(|| self.shown())
    }

    /// The program's own name, for messages.
    pub fn name(&self) -> String {
        let name = Path::new(&self.argv[0]).file_name();
        name.map_or_else(|| "program".into(), |name| name.to_string_lossy().into_owned())
    }

    /// Runs to the end; a non-zero exit is an error with the last lines of output.
    pub async fn run(self) -> Result<Output, Problem> {
        self.run_with(&mut |_, _| true).await
    }

    /// As [`Program::run`], with `on_line` called for every line as it arrives.
    pub async fn run_with(self, on_line: OnLine<'_>) -> Result<Output, Problem> {
        let name = self.name();
        self.run_any(on_line).await?.successful(&name)
    }

    /// As [`Program::run_with`], but a non-zero exit code is no error.
    pub async fn run_any(self, on_line: OnLine<'_>) -> Result<Output, Problem> {
        let (name, timeout) = (self.name(), self.timeout);
        let mut child =
            self.command().spawn().context(format_args!("could not start {}", self.shown()))?;
        let mut group = Group::of(&child, self.mark.is_none());
        let mut output = Output::default();
        let work = watch(&mut child, &mut group, &mut output, on_line);
        let ended = match timeout {
            None => work.await,
            Some(limit) => match tokio::time::timeout(limit, work).await {
                Ok(ended) => ended,
                Err(_) => {
                    drop(group);
                    let said = quoted(&output.tail);
                    return Err(problem!("{name} did not end within {limit:?}{said}"));
                }
            },
        };
        let status = ended.context(format_args!("{name} was lost"))?;
        output.code = code(status);
        Ok(output)
    }

    fn shown(&self) -> String {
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
        // Secrets are found in its output by English labels, as libpq's `DETAIL`. The locale stays: a cluster that a
        // script creates has the daemon's.
        command.env("LANGUAGE", "en");
        if self.env.iter().any(|(name, _)| name == "PGPASSFILE") {
            without_other_logins(command.as_std_mut());
        }
        if let Some(mark) = &self.mark {
            command.env(procfs::MARK, mark).env(procfs::LIFE, procfs::this_life());
        }
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        let (run_as, parent) = (self.run_as.clone(), rustix::process::getpid());
        let (secret, uid_map) = (self.secret.clone(), self.uid_map.clone());
        // SAFETY: only async-signal-safe system calls on memory prepared before the fork.
        unsafe {
            command.pre_exec(move || {
                if let Some(account) = &run_as {
                    account.assume()?;
                }
                if let Some(uid_map) = &uid_map {
                    passwd_entry::enter(uid_map);
                }
                // After the change of identity, which would clear it.
                rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
                if let Some(fd) = &secret {
                    rustix::io::fcntl_setfd(fd, rustix::io::FdFlags::empty())?;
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

/// Puts a secret into a memory file; any account that inherits the descriptor can read it.
fn in_memory(secret: &str) -> std::io::Result<OwnedFd> {
    let fd = rustix::fs::memfd_create("surus-secret", rustix::fs::MemfdFlags::CLOEXEC)?;
    let mut file = std::fs::File::from(fd);
    file.write_all(secret.as_bytes())?;
    Ok(file.into())
}

fn code(status: ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt;
    status.code().or_else(|| status.signal().map(|signal| -signal)).unwrap_or(-1)
}

#[cfg(test)]
mod tests;

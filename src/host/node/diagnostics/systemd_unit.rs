//! Queries systemd for the settings of the daemon's service, for `doctor`.
use std::fs;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use crate::os::systemd::NOTIFY_SOCKET;
use surus_pure::doctor::next_start::{not_enabled, unchecked};
use surus_pure::doctor::{Finding, Service};
use surus_pure::problem::{Problem, ResultExt, problem};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(14);
const PROPERTIES: &str = "--property=MainPID,Type,KillMode,OOMPolicy,UnitFileState";

/// Returns the effective settings, and a finding if the service is not enabled or is unknown.
/// systemd is queried only if the cgroup names a service.
pub(super) async fn query() -> (Option<Service>, Option<Finding>) {
    let cgroup = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let Some(name) = service_in(&cgroup) else { return (None, None) };
    match show(name).await {
        Ok(output) => {
            let service = service_of(name, &output, std::process::id());
            let state = property(&output, "UnitFileState").filter(|_| service.is_some());
            (service, state.and_then(|state| not_enabled(name, state)))
        }
        // A container may see the cgroup of its engine's service, but has no access to systemd.
        Err(_) if std::env::var_os(NOTIFY_SOCKET).is_none() => (None, None),
        Err(problem) => (None, Some(unchecked(name, problem))),
    }
}

async fn show(name: &str) -> Result<String, Problem> {
    let mut command = Command::new("systemctl");
    command.args(["show", PROPERTIES, "--", name]).stdin(Stdio::null());
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    let output = timeout(RESPONSE_TIMEOUT, command.kill_on_drop(true).output()).await;
    let output = output.context("systemctl timed out")?.context("could not run systemctl")?;
    if !output.status.success() {
        return Err(problem!("systemctl: {}", String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn property<'a>(output: &'a str, key: &str) -> Option<&'a str> {
    output.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

/// Returns the innermost unit in the contents of /proc/PID/cgroup, if it is a service.
fn service_in(cgroup: &str) -> Option<&str> {
    let is_systemds = |line: &&str| line.starts_with("0::/") || line.contains(":name=systemd:/");
    let mut names = cgroup.lines().filter(is_systemds).filter_map(|line| line.rsplit('/').next());
    names.find(|name| name.ends_with(".service"))
}

/// Parses the output of `systemctl show`. Returns `None` unless `pid` is the service's main
/// process, because a daemon started manually in another service's session does not belong to it.
fn service_of(name: &str, output: &str, pid: u32) -> Option<Service> {
    let value = |key: &str| property(output, key).map(str::to_owned);
    let is_main = value("MainPID")? == pid.to_string();
    let (kind, kill_mode) = (value("Type")?, value("KillMode")?);
    let oom_policy = value("OOMPolicy").unwrap_or_default();
    is_main.then(|| Service { name: name.to_owned(), kind, kill_mode, oom_policy })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_is_reported_only_for_its_main_process() {
        let v1 = "2:cpu:/\n1:name=systemd:/system.slice/surus.service\n";
        for cgroup in [v1, "0::/system.slice/surus.service\n"] {
            assert_eq!(service_in(cgroup), Some("surus.service"));
        }
        let session = "0::/user.slice/user-0.slice/user@0.service/app.slice/run.scope\n";
        assert_eq!((service_in(session), service_in("0::/\n")), (None, None));

        let output = "Type=notify\nMainPID=7\nKillMode=process\n";
        let service = service_of("surus.service", output, 7).expect("the PID is the main process");
        assert_eq!((service.kind.as_str(), service.kill_mode.as_str()), ("notify", "process"));
        assert_eq!(service_of("surus.service", output, 8), None);
        let newer = service_of("surus.service", &format!("{output}OOMPolicy=stop\n"), 7);
        assert_eq!(
            [Some(service), newer].map(|it| it.map(|it| it.oom_policy)),
            ["", "stop"].map(|text| Some(String::from(text)))
        );
    }
}

//! `reload`: reloads the daemon on this host and reports the result, for systemd's `ExecReload`.
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};

use crate::ctl::client::{ACTION_WAIT, Client, Response, local_endpoints};
use crate::ctl::render::terminal::printable;
use surus_host::config::load_for_client;
use surus_pure::config::Fault;
use surus_pure::config::reload_diff::is_failure;
use surus_pure::problem::Problem;

/// Returns exit code 1 unless the daemon has accepted the whole file.
///
/// If the request cannot be sent, the process `pid` gets SIGHUP instead. A daemon thus also learns
/// of a file that is too broken to provide the daemon's address.
pub(crate) fn run(path: &Path, pid: Option<i32>) -> i32 {
    match request(path) {
        Ok(Response { code: 202, body, .. }) => {
            // The first line is Patroni's fixed text.
            let messages: Vec<&str> = body.lines().skip(1).collect();
            messages.iter().for_each(|message| eprintln!("{}", printable(message)));
            return i32::from(messages.into_iter().any(is_failure));
        }
        Ok(Response { body, .. }) => eprintln!("Error: {}", printable(&body)),
        Err(problem) => {
            eprintln!("Error: {}", printable(&problem.to_string()));
            if let Some(Err(error)) = pid.and_then(Pid::from_raw).map(hang_up) {
                eprintln!("Error: could not signal the daemon: {error}");
            }
        }
    }
    1
}

fn hang_up(pid: Pid) -> rustix::io::Result<()> {
    kill_process(pid, Signal::HUP)
}

fn request(path: &Path) -> Result<Response, Problem> {
    let config = load_for_client(path)
        .map_err(|faults| faults.iter().map(Fault::to_string).collect::<Vec<_>>().join("; "))?;
    // The last address is that of the listener. The client prefers the daemon's Unix socket.
    let endpoint = local_endpoints(&config).pop().ok_or("restapi.listen is not set")?;
    let client = Client::for_target(Some(config), endpoint.clone(), None);
    client.call("POST", &endpoint, "/reload", None, ACTION_WAIT)
}

//! The `surus` program. It also runs under the names of Patroni's programs.
use std::path::Path;

use clap::Parser;
use surus::cli;
use surus::tools::{patroni, wale};
use surus_host::daemon::{panics, pid1, run, signals};
use surus_host::guard;
use surus_host::node::health::disk_probe::writer as disk_probe;
use surus_host::postgres::delta;
use surus_pure::postgres::delta::protocol;

#[cfg(panic = "abort")]
compile_error!(
    "build with panic = \"unwind\": a panic while serving a connection must not terminate the \
     daemon"
);

fn main() {
    panics::install_hook(|| {
        #[cfg(feature = "sim")]
        surus_sim::cli::print_panic_repro_command();
    });
    signals::reset_sigchld();
    let called_as = std::env::args_os().next().unwrap_or_default();
    let mut rest = std::env::args_os().skip(1);
    // Dispatch before anything else is initialized, so that the guard depends on as little as
    // possible.
    match rest.next().as_ref().and_then(|command| command.to_str()) {
        Some("guard") => guard::process::main(rest),
        Some(disk_probe::COMMAND) => disk_probe::main(rest),
        Some(protocol::COMMAND) => delta::main(rest),
        _ => {}
    }
    let args: Vec<_> = std::env::args_os().skip(1).collect();
    let name = Path::new(&called_as).file_name().unwrap_or_default().to_string_lossy();
    std::process::exit(match &*name {
        "surusctl" | "patronictl" => cli::run_ctl(args, &name),
        "patroni_wale_restore" => wale::run(&wale::WaleArgs::parse()),
        "patroni_barman" => cli::run_barman(&args),
        "patroni" | "patroni_raft_controller" => as_daemon(|| {
            let config = patroni::configuration(std::env::args_os());
            config.map_or_else(|code| code, |config| run::run(&config))
        }),
        _ if cli::starts_daemon(&args) => as_daemon(|| cli::run(args)),
        _ => cli::run(args),
    });
}

/// Prepares the process for running the daemon, then calls `start` and returns its exit code.
fn as_daemon(start: impl FnOnce() -> i32) -> i32 {
    if pid1::is_pid_1() {
        return pid1::run();
    }
    signals::block_until_ready();
    start()
}

//! The command-line interface of `surus`.
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};
use surus::host::daemon::{panics, pid1, run, signals};
use surus::host::guard;
use surus::tools::{barman, init, patroni, quorum_loss, rejoin, snapshot, wale};
use surus::{ctl, demo};

/// PostgreSQL high availability with Patroni's interfaces and embedded Raft.
#[derive(Parser)]
#[command(name = "surus", version, about)]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Write the configuration files of a new cluster.
    Init(init::InitArgs),
    /// Run the daemon in the foreground with a Patroni-style configuration file.
    Run {
        /// Configuration file or directory; if omitted, PATRONI_CONFIGURATION must contain the
        /// complete configuration.
        #[arg(required_unless_present = "whole")]
        config: Option<PathBuf>,
        #[arg(hide = true, long, env = "PATRONI_CONFIGURATION")]
        whole: Option<String>,
    },
    /// Validate a configuration and print every error with its key and line.
    Validate {
        /// Configuration file or directory; if omitted, PATRONI_CONFIGURATION must contain the
        /// complete configuration.
        #[arg(required_unless_present = "whole")]
        config: Option<PathBuf>,
        #[arg(hide = true, long, env = "PATRONI_CONFIGURATION")]
        whole: Option<String>,
        /// Do not check whether the ports are free.
        #[arg(short, long)]
        ignore_listen_port: bool,
        /// Print the effective configuration, including environment overrides, with secrets
        /// redacted.
        #[arg(short, long)]
        print: bool,
    },
    /// Administer a cluster with patronictl-compatible commands.
    #[command(disable_help_flag = true)]
    Ctl {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<OsString>,
    },
    /// Report risks and their remedies, most urgent first.
    Doctor(ctl::DoctorAlone),
    /// Show the complete state of a node, as text or with --json as JSON.
    #[command(disable_help_flag = true)]
    Dump {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<OsString>,
    },
    /// List, validate, draw or step through the built-in statecharts or a chart file.
    #[command(subcommand)]
    Chart(ctl::command::chart::ChartCommand),
    /// Show what bootstrapping a cluster would do.
    #[command(subcommand)]
    Bootstrap(ctl::command::bootstrap::BootstrapCommand),
    /// Recover from the permanent loss of the Raft majority by making this stopped node the only
    /// voter.
    Recover(quorum_loss::RecoverArgs),
    /// Make this stopped node a new member after it was removed, excluded by a recovery, or
    /// restored from a backup.
    Rejoin(rejoin::RejoinArgs),
    /// Save, show or restore a snapshot of the cluster state (configuration, history, slots),
    /// without PostgreSQL data.
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Replica creation method that restores the latest WAL-E backup, unless too much WAL has been
    /// written since.
    WaleRestore(wale::WaleArgs),
    /// Replica creation method and callback that makes a Barman server restore a backup or switch
    /// its configuration model.
    #[command(disable_help_flag = true)]
    Barman {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Replay a recorded history from a dump or a simulation run.
    Replay(ctl::command::replay::ReplayArgs),
    /// Simulate clusters under injected faults and check the safety and liveness invariants after
    /// each event.
    #[cfg(feature = "sim")]
    Sim(surus::sim::cli::SimArgs),
    /// Predict the new leader, data loss and duration of a failover from a cluster dump.
    #[cfg(feature = "sim")]
    WhatIf(surus::sim::what_if::WhatIfArgs),
    /// Run a three-node demo cluster on this machine.
    Demo(demo::DemoArgs),
}

#[cfg(panic = "abort")]
compile_error!(
    "build with panic = \"unwind\": a panic while serving a connection must not terminate the \
     daemon"
);

fn main() {
    panics::install_hook(|| {
        #[cfg(feature = "sim")]
        surus::sim::cli::print_panic_repro_command();
    });
    signals::reset_sigchld();
    let called_as = std::env::args_os().next().unwrap_or_default();
    let mut rest = std::env::args_os().skip(1);
    // Dispatch before anything else is initialized, so that the guard depends on as little as
    // possible.
    match rest.next() {
        Some(command) if command == "guard" => guard::process::main(rest),
        Some(command) if command == "run" && pid1::is_pid_1() => std::process::exit(pid1::run()),
        Some(command) if command == "run" => signals::block_until_ready(),
        _ => {}
    }
    let name = Path::new(&called_as).file_name().unwrap_or_default().to_string_lossy().to_string();
    if name == "surusctl" || name == "patronictl" {
        std::process::exit(ctl::run(std::env::args_os().skip(1).collect(), &name));
    }
    match name.as_str() {
        "patroni_wale_restore" => std::process::exit(wale::run(&wale::WaleArgs::parse())),
        "patroni" | "patroni_raft_controller" if pid1::is_pid_1() => {
            std::process::exit(pid1::run());
        }
        "patroni" | "patroni_raft_controller" => {
            signals::block_until_ready();
            let config = patroni::configuration(std::env::args_os());
            std::process::exit(config.map_or_else(|code| code, |config| run::run(&config)));
        }
        "patroni_barman" => {
            std::process::exit(barman::run(&std::env::args().skip(1).collect::<Vec<_>>()));
        }
        _ => {}
    }
    std::process::exit(perform(Arguments::parse().task));
}

fn perform(task: Task) -> i32 {
    match task {
        Task::Init(args) => init::run(&args),
        Task::Run { config, .. } => run::run(&config.unwrap_or_default()),
        Task::Validate { config, ignore_listen_port, print, .. } => {
            ctl::command::validate::run(&config.unwrap_or_default(), ignore_listen_port, print)
        }
        Task::Ctl { words } => ctl::run(words, "surus ctl"),
        Task::Doctor(task) => ctl::run_doctor(task),
        Task::Dump { words } => ctl::command::dump::run(words),
        Task::Chart(command) => match ctl::command::chart::run(command) {
            Ok(()) => 0,
            Err(error) => {
                eprintln!("{error:#}");
                1
            }
        },
        Task::Bootstrap(command) => ctl::command::bootstrap::run(&command),
        Task::Recover(args) => quorum_loss::run(&args),
        Task::Rejoin(args) => rejoin::run(&args),
        Task::Snapshot(command) => snapshot::run(&command),
        Task::WaleRestore(args) => wale::run(&args),
        Task::Barman { words } => barman::run(&words),
        Task::Replay(args) => ctl::command::replay::run(&args),
        #[cfg(feature = "sim")]
        Task::Sim(args) => surus::sim::cli::main(&args),
        #[cfg(feature = "sim")]
        Task::WhatIf(args) => surus::sim::what_if::main(&args),
        Task::Demo(args) => demo::run(args),
    }
}

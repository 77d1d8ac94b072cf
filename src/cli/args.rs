//! The top-level commands of `surus`.
use std::path::PathBuf;

use clap::{Parser, Subcommand};
use clap_complete::Shell;

use crate::ctl::command::{chart, dump, replay, view};
use crate::ctl::config_file::{ConfigOption, DaemonConfig};
use crate::tools::{
    barman, from_patroni, init, kubernetes, pgbackrest, quorum_loss, rejoin, snapshot, wale,
};
use crate::{ctl, demo};

/// High availability for PostgreSQL, with Patroni's interfaces and embedded Raft
#[derive(Parser)]
#[command(name = "surus", version)]
pub(super) struct Arguments {
    #[command(subcommand)]
    pub task: Task,
}

#[derive(Subcommand)]
pub(super) enum Task {
    /// Write the files of a new cluster, a second site, a clone or one more member
    Init(Box<init::InitArgs>),
    /// Run the daemon in the foreground
    Run(DaemonConfig),
    /// Reload the daemon on this host, and fail if it rejects the configuration or a value in it
    Reload {
        #[command(flatten)]
        config: DaemonConfig,
        /// Send SIGHUP to this process if the daemon cannot be contacted with the configuration
        #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
        pid: Option<i32>,
    },
    /// Validate a configuration and print every error with its key and line
    Validate {
        #[command(flatten)]
        config: DaemonConfig,
        /// Do not check whether the ports are free
        #[arg(short, long)]
        ignore_listen_port: bool,
        /// Print the effective configuration, including environment overrides, with passwords
        /// redacted
        #[arg(short, long)]
        print: bool,
    },
    /// Check a node while Patroni is running, and report what a migration would change and what
    /// must be prepared
    FromPatroni(from_patroni::FromPatroniArgs),
    /// Administer a cluster with patronictl-compatible commands
    Ctl(ctl::Arguments),
    /// Report risks and their remedies, most urgent first
    Doctor(ctl::DoctorAlone),
    /// Show the state and the history of a node, whether or not its daemon is running
    Dump(dump::Arguments),
    /// Convert dumps or a simulation run into an HTML file that shows the cluster and its
    /// statecharts
    View(view::ViewArgs),
    /// Show what bootstrapping a cluster would do
    Bootstrap {
        // Accepts `-c` before the subcommand, which receives the value.
        #[command(flatten)]
        _option: ConfigOption,
        #[command(subcommand)]
        command: Bootstrap,
    },
    /// Recover from the permanent loss of the Raft majority by making this stopped node the only
    /// voter
    Recover(quorum_loss::RecoverArgs),
    /// Make this stopped node a new member after it was removed, excluded by a recovery,
    /// restored, cloned or damaged
    Rejoin(rejoin::RejoinArgs),
    /// Save, show or restore a snapshot of the cluster state (configuration, history, slots),
    /// without PostgreSQL data
    Snapshot {
        #[command(flatten)]
        option: ConfigOption,
        #[command(subcommand)]
        command: snapshot::SnapshotCommand,
    },
    /// Predict the new leader, data loss and duration of a failover from a cluster dump
    #[cfg(feature = "sim")]
    WhatIf(surus_sim::what_if::WhatIfArgs),
    /// Run a three-node demo cluster on this machine
    Demo(demo::DemoArgs),
    /// Update the Services of the Helm chart and delete stuck pods, as a sidecar of each member
    Kubernetes(kubernetes::KubernetesArgs),
    /// Run a backup job with pgBackRest, as the systemd units do on every database host
    Pgbackrest {
        #[command(flatten)]
        option: ConfigOption,
        #[command(subcommand)]
        job: pgbackrest::Job,
    },
    /// Restore the latest WAL-E backup, unless too much WAL has been written since
    WaleRestore(wale::WaleArgs),
    /// Make a Barman server restore a backup or switch its configuration model
    Barman(barman::BarmanArgs),
    /// List, validate, draw or step through the built-in statecharts or a chart file
    #[command(subcommand)]
    Chart(chart::ChartCommand),
    /// Print the timeline of dumps or of a simulation run, and replay its transitions
    Replay(replay::ReplayArgs),
    /// Simulate clusters under injected faults and check the safety and liveness invariants after
    /// each event
    #[cfg(feature = "sim")]
    Sim(surus_sim::cli::SimArgs),
    /// Generate man pages, shell completions or the command reference
    #[command(subcommand)]
    Generate(Generate),
}

#[derive(Subcommand)]
pub(super) enum Bootstrap {
    /// Show the commands that bootstrap would run, in order and with their arguments; nothing is
    /// run or changed
    Plan(DaemonConfig),
}

#[derive(Subcommand)]
pub(super) enum Generate {
    /// Write a man page for every command, and one for surusctl
    Man {
        /// Output directory; created if it does not exist
        dir: PathBuf,
    },
    /// Print the completion script for a shell
    Completions {
        /// The shell
        shell: Shell,
        /// The program to complete
        #[arg(long, default_value = "surus", value_parser = ["surus", "surusctl", "patronictl"])]
        program: String,
    },
    /// Print the command reference in Markdown
    Reference,
}

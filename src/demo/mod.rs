//! `surus demo`: runs a complete cluster on this machine for experiments.
//!
//! Each node is this same executable, started with `run` and a configuration file that would also
//! work on a dedicated server. The demo gets its information from the REST API, like any operator
//! tool. All of its files are stored in one directory, and starting the demo again resumes the
//! cluster.
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;

pub mod binaries;
pub mod cluster_view;
pub mod daemons;
pub mod directory;
pub mod orphans;
pub mod plan;
pub mod screen;
pub mod signals;
pub mod watch;

use cluster_view::{Picture, Row};
use daemons::{DaemonView, FAILOVER_NODES_MIN, Fleet};
use directory::DemoDir;
use plan::Plan;
use screen::Screen;
use signals::Signals;
use watch::Watch;

/// Interval at which the processes are checked and the screen is redrawn.
const TICK: Duration = Duration::from_millis(200);

/// Timeout for a graceful shutdown, which may include a PostgreSQL checkpoint. The daemons are
/// killed when it expires.
const STOP_WAIT: Duration = Duration::from_secs(60);

/// Number of consecutive early exits of a daemon after which the initial startup is considered
/// failed.
const STARTS_MAX: u32 = 5;

/// Arguments of `surus demo`.
#[derive(Args, Clone, Debug, Default)]
pub struct DemoArgs {
    /// Number of nodes, 1 to 9 (default: 3, unless the directory already contains a cluster).
    #[arg(long)]
    pub nodes: Option<u16>,
    /// Directory for the configuration, data and logs. [default: /var/lib/surus-demo for root,
    /// otherwise $XDG_STATE_HOME/surus-demo or ~/.local/state/surus-demo]
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// First PostgreSQL port; REST API ports start at this port + 10 and Raft ports at this
    /// port + 20. [default: 5442, 8018, 2390]
    #[arg(long)]
    pub base_port: Option<u16>,
    /// Remove any existing demo cluster from the directory first.
    #[arg(long)]
    pub fresh: bool,
    /// Directory that contains the PostgreSQL binaries (initdb, postgres and so on). [default:
    /// PATH, then the standard installation directories]
    #[arg(long)]
    pub bin_dir: Option<PathBuf>,
}

/// Runs the demo until a signal stops it, and returns the exit code.
pub fn run(args: DemoArgs) -> i32 {
    let program =
        std::env::current_exe().context("could not determine the path of this executable");
    match program.and_then(|program| run_with(args, program)) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("surus demo: {error:#}");
            1
        }
    }
}

/// Like [`run`], but starts `program` as the daemon instead of this executable. Tests use it with a
/// fake daemon.
pub fn run_with(args: DemoArgs, program: PathBuf) -> Result<i32> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("could not start the event loop")?;
    runtime.block_on(async {
        let mut signals = Signals::listen()?;
        let place = DemoDir::prepare(&args)?;
        let mut demo = Demo::new(place, program)?;
        let result = demo.supervise(&mut signals).await;
        let stopped = demo.stop(&mut signals).await;
        result.and(stopped)
    })
}

/// The state of a running demo.
struct Demo {
    place: DemoDir,
    fleet: Fleet,
    watch: Watch,
    screen: Screen,
    picture: Picture,
    started: Instant,
    writable_reported: bool,
    complete_reported: bool,
    /// The most recently printed instruction for causing a failover.
    failover_hint: String,
}

impl Demo {
    fn new(place: DemoDir, program: PathBuf) -> Result<Demo> {
        let plan = &place.plan;
        let mut screen = Screen::new(plan);
        for line in &place.notes {
            screen.print_message(line);
        }
        screen.print_message(&introduction(plan));
        Ok(Demo {
            fleet: Fleet::new(plan, program),
            watch: Watch::start(plan),
            picture: Picture::new(plan),
            screen,
            place,
            started: Instant::now(),
            writable_reported: false,
            complete_reported: false,
            failover_hint: String::new(),
        })
    }

    /// Supervises the nodes until a signal arrives or the initial startup fails.
    async fn supervise(&mut self, signals: &mut Signals) -> Result<i32> {
        loop {
            for line in self.fleet.supervise(Instant::now()) {
                self.screen.print_message(&line);
            }
            self.refresh();
            if let Some(node) =
                self.fleet.crash_looping_node(STARTS_MAX).filter(|_| !self.writable_reported)
            {
                let log = self.place.plan.log(node);
                anyhow::bail!("{node} failed to start; see {}", log.display());
            }
            if signals.stop_within(TICK).await {
                return Ok(0);
            }
        }
    }

    fn refresh(&mut self) {
        for observation in self.watch.results() {
            if let Some(line) = self.picture.record(observation) {
                self.screen.print_message(&line);
            }
        }
        if let Some(leader) = self.picture.leader() {
            self.fleet.set_leader(leader, Instant::now());
        }
        let rows = self.picture.rows(&self.fleet.daemons(Instant::now()));
        if !self.writable_reported && self.picture.leader().is_some() {
            self.writable_reported = true;
            self.screen.print_message(&format!(
                "Writable after {:.1} s.",
                self.started.elapsed().as_secs_f32()
            ));
        }
        if !self.complete_reported && self.picture.is_complete() {
            self.complete_reported = true;
            let seconds = self.started.elapsed().as_secs_f32();
            self.screen
                .print_message(&format!("All {} nodes are up after {seconds:.1} s.", rows.len()));
            self.screen.print_message(&self.place.plan.suggested_commands());
        }
        let leader = self.picture.leader().filter(|_| self.picture.is_complete());
        let hint = leader.and_then(|leader| failover_hint(&rows, leader));
        if let Some(hint) = hint.filter(|hint| *hint != self.failover_hint) {
            self.screen.print_message(&hint);
            self.failover_hint = hint;
        }
        self.screen.show(&rows, self.complete_reported);
    }

    /// Stops all nodes concurrently. They are killed after a second signal or after [`STOP_WAIT`].
    async fn stop(&mut self, signals: &mut Signals) -> Result<i32> {
        self.screen.close();
        self.screen.print_message(&format!("Stopping {} nodes…", self.place.plan.nodes));
        self.fleet.terminate();
        let started = Instant::now();
        while !self.fleet.all_exited() && started.elapsed() < STOP_WAIT {
            if signals.stop_within(TICK).await {
                self.screen.print_message("Received a second signal: killing the daemons.");
                break;
            }
        }
        let forced = self.fleet.kill();
        for line in orphans::stop_servers(&self.place.plan) {
            self.screen.print_message(&line);
        }
        self.screen.print_message(&exit_message(&self.place.dir_argument()));
        Ok(i32::from(forced))
    }
}

fn introduction(plan: &Plan) -> String {
    format!(
        "{} nodes of PostgreSQL {} in {}; each node logs to nK/surus.log in that directory. Press \
         Ctrl-C to stop everything.",
        plan.nodes,
        plan.version,
        plan.dir.display()
    )
}

/// Returns the instruction for causing a failover, or `None` until all replicas are streaming.
fn failover_hint(rows: &[Row], leader: &str) -> Option<String> {
    if !rows.iter().all(|row| row.name == leader || row.state == "streaming") {
        return None;
    }
    if rows.len() < FAILOVER_NODES_MIN {
        return Some(format!("A failover needs at least {FAILOVER_NODES_MIN} nodes; see --nodes."));
    }
    match rows.iter().find(|row| row.name == leader)?.daemon {
        DaemonView::Runs { pid } => {
            Some(format!("To cause a failover, kill the daemon of {leader}: kill -KILL {pid}"))
        }
        DaemonView::StartsIn { .. } => None,
    }
}

fn exit_message(dir_argument: &str) -> String {
    format!("Stopped. Run `{} demo{dir_argument}` to resume this cluster.", plan::program())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failover_hint_names_leaders_daemon_once_replicas_stream() {
        let row = |(name, state, pid): (&str, &str, u32)| Row {
            name: name.into(),
            port: 0,
            daemon: DaemonView::Runs { pid },
            role: String::new(),
            state: state.into(),
            timeline: None,
            lag_bytes: None,
            sentence: String::new(),
            build: None,
        };
        let mut rows =
            [("n1", "streaming", 11), ("n2", "running", 12), ("n3", "starting", 13)].map(row);
        assert_eq!(failover_hint(&rows, "n2"), None);
        assert!(failover_hint(&rows[..2], "n2").is_some_and(|hint| hint.contains("--nodes")));
        rows[2].state = "streaming".into();
        assert!(failover_hint(&rows, "n2").is_some_and(|hint| hint.ends_with("kill -KILL 12")));
    }

    /// When the demo is started by `scripts/demo`, `surus` is not on the shell's PATH.
    #[test]
    fn resume_hint_uses_invoked_program_path() {
        let program = std::env::args().next().expect("argv[0] is set");
        let named = format!("`{program} demo --dir /d`");
        assert!(exit_message(" --dir /d").contains(&named), "{}", exit_message(" --dir /d"));
    }
}

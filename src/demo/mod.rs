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

use cluster_view::Picture;
use daemons::Fleet;
use directory::Place;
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
        let place = Place::prepare(&args)?;
        let mut demo = Demo::new(place, program)?;
        let verdict = demo.attend(&mut signals).await;
        let stopped = demo.stop(&mut signals).await;
        verdict.and(stopped)
    })
}

/// The state of a running demo.
struct Demo {
    place: Place,
    fleet: Fleet,
    watch: Watch,
    screen: Screen,
    picture: Picture,
    began: Instant,
    writable_told: bool,
    complete_told: bool,
}

impl Demo {
    fn new(place: Place, program: PathBuf) -> Result<Demo> {
        let plan = &place.plan;
        let mut screen = Screen::new(plan);
        for line in &place.notes {
            screen.say(line);
        }
        screen.say(&introduction(plan));
        Ok(Demo {
            fleet: Fleet::new(plan, program),
            watch: Watch::start(plan),
            picture: Picture::new(plan),
            screen,
            place,
            began: Instant::now(),
            writable_told: false,
            complete_told: false,
        })
    }

    /// Supervises the nodes until a signal arrives or the initial startup fails.
    async fn attend(&mut self, signals: &mut Signals) -> Result<i32> {
        loop {
            for line in self.fleet.tend(Instant::now()) {
                self.screen.say(&line);
            }
            self.look();
            if let Some(node) = self.fleet.hopeless(STARTS_MAX).filter(|_| !self.writable_told) {
                let log = self.place.plan.log(node);
                anyhow::bail!("{node} failed to start; see {}", log.display());
            }
            if signals.stop_within(TICK).await {
                return Ok(0);
            }
        }
    }

    fn look(&mut self) {
        for seen in self.watch.news() {
            if let Some(line) = self.picture.take(seen) {
                self.screen.say(&line);
            }
        }
        let rows = self.picture.rows(&self.fleet.daemons(Instant::now()));
        if !self.writable_told && self.picture.leader().is_some() {
            self.writable_told = true;
            self.screen
                .say(&format!("Writable after {:.1} s.", self.began.elapsed().as_secs_f32()));
        }
        if !self.complete_told && self.picture.is_complete() {
            self.complete_told = true;
            let seconds = self.began.elapsed().as_secs_f32();
            self.screen.say(&format!("All {} nodes are up after {seconds:.1} s.", rows.len()));
            self.screen.say(&self.place.plan.invitation());
        }
        self.screen.show(&rows, self.complete_told);
    }

    /// Stops all nodes concurrently. They are killed after a second signal or after [`STOP_WAIT`].
    async fn stop(&mut self, signals: &mut Signals) -> Result<i32> {
        self.screen.close();
        self.screen.say(&format!("Stopping {} nodes…", self.place.plan.nodes));
        self.fleet.terminate();
        let began = Instant::now();
        while !self.fleet.all_ended() && began.elapsed() < STOP_WAIT {
            if signals.stop_within(TICK).await {
                self.screen.say("Received a second signal: killing the daemons.");
                break;
            }
        }
        let forced = self.fleet.kill();
        for line in orphans::stop_servers(&self.place.plan) {
            self.screen.say(&line);
        }
        self.screen.say(&ending(&self.place.dir_argument()));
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

fn ending(dir_argument: &str) -> String {
    format!("Stopped. Run `{} demo{dir_argument}` to resume this cluster.", plan::program())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When the demo is started by `scripts/demo`, `surus` is not on the shell's PATH.
    #[test]
    fn resume_hint_uses_invoked_program_path() {
        let program = std::env::args().next().expect("argv[0] is set");
        let named = format!("`{program} demo --dir /d`");
        assert!(ending(" --dir /d").contains(&named), "{}", ending(" --dir /d"));
    }
}

// Released paths of the modules that have moved.
pub use crate::compat::demo::*;

//! Prepares the demo directory: runs the startup checks and creates the files.
//!
//! All checks run before anything is created, and the files of a failed start are removed. Only a
//! directory that contains the demo's marker file is ever emptied.
use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Error, Result, bail, ensure};
use rustix::fs::{Access, FlockOperation};
use serde::{Deserialize, Serialize};

use super::plan::{NODES_MAX, Passwords, Plan, Ports};
use super::{DemoArgs, binaries, orphans};
use surus_host::os::account::Account;
use surus_host::os::disk_space::DiskSpace;

mod files;

use files::{create_files, remove_cluster};
use surus_pure::quoting::option;

/// The marker file. It stores the cluster's plan and is locked by the running demo.
const MARKER: &str = ".surus-demo";
const PASSWORDS: &str = "passwords.json";

/// Minimum free disk space to start. Three new data directories with some WAL need about 200 MiB.
const FREE_BYTES_MIN: u64 = 500 << 20;

/// Contents of the marker file, written at the first start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Marker {
    about: String,
    nodes: u16,
    ports: Ports,
    bin_dir: PathBuf,
}

/// A prepared demo directory, which stays locked until this value is dropped.
pub struct DemoDir {
    /// The cluster to run in the directory.
    pub plan: Plan,
    /// Messages about the preparation steps that were taken.
    pub notes: Vec<String>,
    default_dir: bool,
    _lock: File,
}

impl DemoDir {
    /// Runs all checks and then creates the files. On error, no files are left behind.
    pub fn prepare(args: &DemoArgs) -> Result<DemoDir> {
        check_arguments(args)?;
        let dir = std::path::absolute(match &args.dir {
            Some(dir) => dir.clone(),
            None => default_dir()?,
        })?;
        let previous = existing(&dir)?;
        let stored = previous.as_ref().map(|(_, marker)| marker).filter(|_| !args.fresh);
        let owner = postgres_os_user()?;
        check_directory(&dir, owner.as_ref())?;
        let mut plan = plan(args, &dir, stored)?;
        if let (Some((_, earlier)), None) = (&previous, args.base_port) {
            plan.ports = earlier.ports;
        }
        let mut notes = Vec::new();
        if let Some((_, marker)) = &previous {
            notes.extend(stop_previous_demo(&plan, marker, args.fresh));
        }
        check_ports(&plan)?;
        if args.fresh && previous.is_some() {
            remove_cluster(&dir)?;
            notes.push(format!("Removed the earlier demo cluster in {}.", dir.display()));
        }
        let lock = create_files(&plan, previous.map(|(lock, _)| lock), owner.as_ref())?;
        Ok(DemoDir { plan, notes, default_dir: args.dir.is_none(), _lock: lock })
    }

    /// Returns the `surus demo` argument that selects this directory; empty for the default.
    pub fn dir_argument(&self) -> String {
        let dir = self.plan.dir.display();
        if self.default_dir { String::new() } else { format!(" {}", option("--dir", dir)) }
    }
}

fn check_arguments(args: &DemoArgs) -> Result<()> {
    if let Some(nodes) = args.nodes {
        ensure!(
            (1..=NODES_MAX).contains(&nodes),
            "--nodes {nodes}: must be between 1 and {NODES_MAX}"
        );
    }
    if let Some(base) = args.base_port {
        ensure!(
            (1024..=65500).contains(&base),
            "--base-port {base}: must be between 1024 and 65500"
        );
    }
    Ok(())
}

fn default_dir() -> Result<PathBuf> {
    if rustix::process::geteuid().is_root() {
        return Ok(PathBuf::from("/var/lib/surus-demo"));
    }
    let absolute =
        |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    absolute("XDG_STATE_HOME")
        .or_else(|| absolute("HOME").map(|home| home.join(".local/state")))
        .map(|state| state.join("surus-demo"))
        .context("neither XDG_STATE_HOME nor HOME is set; specify a directory with --dir")
}

/// Locks and reads an earlier demo's marker. Returns `None` for a missing or empty directory.
fn existing(dir: &Path) -> Result<Option<(File, Marker)>> {
    let path = dir.join(MARKER);
    match OpenOptions::new().read(true).write(true).open(&path) {
        Ok(file) => {
            lock(&file, dir)?;
            let marker = serde_json::from_reader(&file).with_context(|| {
                format!("{} is corrupt; remove {} manually", path.display(), dir.display())
            })?;
            Ok(Some((file, marker)))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let mut entries = fs::read_dir(dir).into_iter().flatten();
            ensure!(
                entries.next().is_none(),
                "{} is not empty and is not a demo directory (it has no {MARKER}); choose another \
                 --dir",
                dir.display()
            );
            Ok(None)
        }
        Err(error) => Err(error).with_context(|| format!("could not open {}", path.display())),
    }
}

fn lock(file: &File, dir: &Path) -> Result<()> {
    rustix::fs::flock(file, FlockOperation::NonBlockingLockExclusive)
        .ok()
        .with_context(|| format!("another `surus demo` is running in {}", dir.display()))
}

/// Returns the OS user that PostgreSQL runs as, or `None` if it runs as the current user.
fn postgres_os_user() -> Result<Option<Account>> {
    let root = rustix::process::geteuid().is_root();
    root.then(|| Account::by_name("postgres").map_err(Error::msg)).transpose()
}

/// Checks that the directory is writable, has enough space, and admits PostgreSQL's OS user.
fn check_directory(dir: &Path, owner: Option<&Account>) -> Result<()> {
    let existing_dir = dir.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
    ensure!(
        existing_dir.is_dir(),
        "{} is not a directory; choose another --dir",
        existing_dir.display()
    );
    if let Err(error) = rustix::fs::access(existing_dir, Access::WRITE_OK | Access::EXEC_OK) {
        bail!("could not write to {} ({error}); choose another --dir", existing_dir.display());
    }
    let DiskSpace { free, .. } = DiskSpace::of(existing_dir).with_context(|| {
        format!("could not determine the free space in {}", existing_dir.display())
    })?;
    ensure!(
        free >= FREE_BYTES_MIN,
        "only {} MiB are free in {}, but the demo needs {} MiB; choose another --dir",
        free >> 20,
        existing_dir.display(),
        FREE_BYTES_MIN >> 20
    );
    let inaccessible = owner.and_then(|owner| {
        existing_dir
            .ancestors()
            .find(|path| fs::metadata(path).is_ok_and(|m| !may_enter(&m, owner)))
    });
    match inaccessible {
        Some(path) => bail!(
            "PostgreSQL runs as user postgres, which cannot access {}; choose another --dir",
            path.display()
        ),
        None => Ok(()),
    }
}

fn may_enter(directory: &fs::Metadata, owner: &Account) -> bool {
    let bit = match (directory.uid() == owner.uid, directory.gid() == owner.gid) {
        (true, _) => 0o100,
        (false, true) => 0o010,
        (false, false) => 0o001,
    };
    directory.mode() & bit != 0
}

/// Builds the plan. The plan of the first start is retained; later starts can only add nodes.
fn plan(args: &DemoArgs, dir: &Path, stored: Option<&Marker>) -> Result<Plan> {
    let wanted_ports = args.base_port.map(Ports::from_base);
    if let Some(marker) = stored {
        let context = format!("{} contains a demo cluster", dir.display());
        let hint = "use --fresh to start over, or another --dir to start a second cluster";
        if let Some(nodes) = args.nodes.filter(|nodes| *nodes < marker.nodes) {
            bail!("{context} of {} nodes, not {nodes}; {hint}", marker.nodes);
        }
        if wanted_ports.is_some_and(|ports| ports != marker.ports) {
            bail!("{context} on base port {}; {hint}", marker.ports.postgresql);
        }
    }
    let recorded = stored.map(|marker| marker.bin_dir.clone());
    let wanted = args.bin_dir.as_ref().map(std::path::absolute).transpose()?;
    if let Some((wanted, recorded)) = wanted.as_ref().zip(recorded.as_ref()) {
        let (dir, recorded, same) = (dir.display(), recorded.display(), wanted == recorded);
        ensure!(
            same,
            "{dir} contains a demo cluster that uses the binaries in {recorded}; use --fresh to \
             start over"
        );
    }
    let passwords = stored.map(|_| Passwords::load(&dir.join(PASSWORDS))).transpose()?.flatten();
    let mut plan = Plan {
        dir: dir.to_path_buf(),
        nodes: args.nodes.or(stored.map(|marker| marker.nodes)).unwrap_or(3),
        ports: stored.map(|marker| marker.ports).or(wanted_ports).unwrap_or_default(),
        bin_dir: wanted.or(recorded),
        version: 0,
        passwords: passwords.map_or_else(Passwords::generate, Ok)?,
    };
    let binaries = binaries::find(&plan)?;
    plan.version = binaries.major;
    plan.bin_dir = Some(binaries.dir);
    Ok(plan)
}

/// Stops an earlier demo's daemons, and its PostgreSQL servers if their data will be removed.
fn stop_previous_demo(plan: &Plan, marker: &Marker, fresh: bool) -> Vec<String> {
    let earlier = Plan { nodes: marker.nodes.max(plan.nodes), ..plan.clone() };
    let mut notes: Vec<String> = orphans::stop_daemons(&earlier).into_iter().collect();
    if fresh {
        notes.extend(orphans::stop_servers(&earlier));
    }
    notes
}

fn check_ports(plan: &Plan) -> Result<()> {
    let mut taken = Vec::new();
    for (k, node) in plan.names().iter().enumerate() {
        let ports = plan.ports_of(k as u16);
        let own_server = orphans::postmaster(&plan.data(node)).is_some();
        let all = [("PostgreSQL", ports.postgresql), ("REST", ports.rest), ("Raft", ports.raft)];
        for (what, port) in all {
            let adopted = own_server && what == "PostgreSQL";
            if !adopted && TcpListener::bind(("127.0.0.1", port)).is_err() {
                taken.push(format!("{port} ({what} of {node})"));
            }
        }
    }
    ensure!(
        taken.is_empty(),
        "ports in use on 127.0.0.1: {}; choose other ports with --base-port",
        taken.join(", ")
    );
    Ok(())
}

//! Tests that every replica method keeps every layout of a host.
//!
//! Each layout has a tablespace and a separate WAL directory. Both members are rebuilt by `reinit`,
//! and then automatically: one after its data was wiped, and the other after it has diverged.
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use serde_json::json;

use crate::cutover::fixture::{self, Tool, ctl, run, script};
use crate::cutover::layout::has_pgbackrest;
use crate::harness::cluster::{Cluster, Node, Spec, wait_until};
use crate::harness::mounted::Mounted;

#[derive(Clone, Copy, PartialEq)]
enum Method {
    BaseBackup,
    Delta,
    Pgbackrest,
    Script,
    ScriptWithKeepData,
}

#[derive(Clone, Copy, PartialEq)]
enum Layout {
    WalDisk,
    /// The WAL directory and the tablespace are mount points with `lost+found`.
    MountPoints,
    /// Like `MountPoints`, and WAL-G and WAL-E keep their directories in `pg_wal`.
    ToolFiles,
    /// Like `MountPoints`, and the data directory is also a mount point with `lost+found`.
    DataMount,
}

macro_rules! cells {
    ($($name:ident: $method:ident, $layout:ident;)*) => {$(
        #[test]
        fn $name() {
            assert_layout_is_kept(Method::$method, Layout::$layout);
        }
    )*};
}

cells! {
    base_backup_with_wal_disk: BaseBackup, WalDisk;
    base_backup_with_mount_points: BaseBackup, MountPoints;
    base_backup_with_tool_files: BaseBackup, ToolFiles;
    base_backup_with_data_mount: BaseBackup, DataMount;
    delta_with_wal_disk: Delta, WalDisk;
    delta_with_mount_points: Delta, MountPoints;
    delta_with_tool_files: Delta, ToolFiles;
    delta_with_data_mount: Delta, DataMount;
    pgbackrest_with_wal_disk: Pgbackrest, WalDisk;
    pgbackrest_with_mount_points: Pgbackrest, MountPoints;
    pgbackrest_with_tool_files: Pgbackrest, ToolFiles;
    pgbackrest_with_data_mount: Pgbackrest, DataMount;
    script_with_wal_disk: Script, WalDisk;
    script_with_mount_points: Script, MountPoints;
    script_with_tool_files: Script, ToolFiles;
    script_with_data_mount: Script, DataMount;
    keeping_script_with_wal_disk: ScriptWithKeepData, WalDisk;
    keeping_script_with_mount_points: ScriptWithKeepData, MountPoints;
    keeping_script_with_tool_files: ScriptWithKeepData, ToolFiles;
    keeping_script_with_data_mount: ScriptWithKeepData, DataMount;
}

fn assert_layout_is_kept(method: Method, layout: Layout) {
    let tool = if method == Method::Pgbackrest { Tool::Pgbackrest } else { Tool::Script };
    let Some(mut mounted) = plan(tool, layout) else { return };
    let cluster = &mut mounted.cluster;
    let first = fixture::start(cluster);
    let second = cluster.others(first)[0];
    fixture::back_up(cluster, tool, first);
    for k in [first, second] {
        use_only(cluster, k, method);
        ctl(cluster, k, 0, &["reload", "e2e", &cluster.nodes[k].name, "--force"]);
    }
    let reinit = |cluster: &mut Cluster, k: usize| {
        ctl(cluster, k, 0, &["reinit", "e2e", &cluster.nodes[k].name, "--force", "--wait"]);
    };
    let wipe = |cluster: &mut Cluster, k: usize| {
        assert_eq!(cluster.nodes[k].stop(60), Some(0));
        let is_mount = cluster.nodes[k].data().join("lost+found").exists();
        cluster.nodes[k].wipe_data();
        if is_mount {
            make_lost_and_found(cluster, &cluster.nodes[k].data());
        }
        cluster.start(k);
    };
    let diverge = |cluster: &mut Cluster, k: usize| {
        // The timeline of this promotion must not reach the archive.
        run(cluster, k, "ALTER SYSTEM SET archive_command = 'true'");
        run(cluster, k, "SELECT pg_reload_conf()");
        cluster.nodes[k].sql("SELECT pg_promote(false)");
    };
    assert_rebuilt(cluster, second, layout, reinit);
    assert_rebuilt(cluster, second, layout, wipe);
    ctl(cluster, first, 0, &["switchover", "--force"]);
    assert_eq!(cluster.wait_settled(60), second);
    assert_rebuilt(cluster, first, layout, reinit);
    assert_rebuilt(cluster, first, layout, diverge);
}

fn plan(tool: Tool, layout: Layout) -> Option<Mounted> {
    if tool == Tool::Pgbackrest && !has_pgbackrest() {
        return None;
    }
    let cluster = fixture::plan(tool, Spec { nodes: 2, use_pg_rewind: false, ..Spec::steady() })?;
    let mut mounts = Vec::new();
    for (k, node) in cluster.nodes.iter().enumerate() {
        let [wal, space] = ["wal", "space"].map(|name| node.dir.join(name));
        let other = cluster.nodes[1 - k].dir.join("space");
        let mapping = format!("{}={}", other.display(), space.display());
        let file = json!({
            "bootstrap": {"initdb": [{"waldir": wal}, "data-checksums", "no-sync"]},
            "postgresql": {
                "basebackup": [{"waldir": wal}, {"tablespace-mapping": mapping}, "no-sync"],
                "remove_data_directory_on_diverged_timelines": true,
            },
        });
        cluster.edit(k, &file);
        if layout != Layout::WalDisk {
            mounts.extend([wal, space]);
        }
        if layout == Layout::DataMount {
            mounts.push(node.data());
        }
    }
    let mounted = Mounted::new(cluster, mounts)?;
    for dir in &mounted.mounts {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(dir.join("lost+found"));
        created.expect("create the directory");
    }
    if layout == Layout::DataMount {
        let cluster = &mounted.cluster;
        let (code, output) = cluster.surus(&["validate"], 0);
        assert!(code == 0 && output.contains("cannot read"), "{output}");
        cluster.nodes.iter().for_each(|node| make_lost_and_found(cluster, &node.data()));
        assert!(!cluster.surus(&["validate"], 0).1.contains("lost+found"));
    }
    Some(mounted)
}

/// No tool can copy a data directory whose `lost+found` belongs to root.
fn make_lost_and_found(cluster: &Cluster, data: &Path) {
    fs::create_dir_all(data.join("lost+found")).expect("create the directory");
    cluster.chown_to_daemon_user(&data.join("lost+found"));
}

/// Configures no other method, so that a failure is not hidden by a base backup.
fn use_only(cluster: &Cluster, k: usize, method: Method) {
    let dir = &cluster.nodes[k].dir;
    let name = match method {
        Method::BaseBackup => "basebackup",
        Method::Delta => "delta",
        Method::Pgbackrest => "pgbackrest",
        Method::Script | Method::ScriptWithKeepData => "files",
    };
    cluster.edit(k, &json!({"postgresql": {"create_replica_methods": [name]}}));
    if method == Method::ScriptWithKeepData {
        let text = format!("cd {}\nrm -rf data/* space/PG_*\n./restore", dir.display());
        let section = json!({"command": script(dir, "replace", &text), "keep_data": true});
        cluster.edit(k, &json!({"postgresql": {"files": section}}));
    }
}

fn assert_rebuilt(cluster: &mut Cluster, k: usize, layout: Layout, cause: fn(&mut Cluster, usize)) {
    let (dir, data) = (cluster.nodes[k].dir.clone(), cluster.nodes[k].data());
    if layout == Layout::ToolFiles {
        for name in [".wal-e", ".wal-g", "walg_data"] {
            let path = data.join("pg_wal").join(name);
            fs::create_dir_all(&path).expect("create the directory");
            cluster.chown_to_daemon_user(&path);
        }
    }
    let copy_id = |node: &Node| fs::read_to_string(node.data().join("surus.copy")).ok();
    let wal = || data.join("pg_wal").canonicalize().expect("pg_wal exists");
    let (old_copy, old_wal) = (copy_id(&cluster.nodes[k]), wal());
    assert!(old_wal.starts_with(dir.join("wal")), "{old_wal:?}");
    cause(cluster, k);
    wait_until("a new copy", 90, || ![&old_copy, &None].contains(&&copy_id(&cluster.nodes[k])));
    assert_ne!(cluster.wait_settled(90), k);
    assert_eq!(wal(), old_wal);
    let location = "SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 'space'";
    assert_eq!(cluster.nodes[k].sql(location), Some(dir.join("space").display().to_string()));
    wait_until("the rows in the tablespace", 60, || {
        cluster.nodes[k].sql("SELECT count(*)::text FROM kept").as_deref() == Some("20000")
    });
    for mount in ["wal", "space"] {
        assert_eq!(dir.join(mount).join("lost+found").exists(), layout != Layout::WalDisk);
    }
    assert_eq!(data.join("lost+found").exists(), layout == Layout::DataMount);
}

//! Checks the direction of imports inside a crate. Cargo enforces the direction between crates.
use std::collections::{BTreeMap, BTreeSet};

use super::assert_none;
use super::source::{Modules, Source, is_within, modules, parse};

/// Each row lists what a module may import from its siblings: a whole sibling, or one path in it.
/// The most specific row applies, and a module without a row may import no sibling.
type Rows = &'static [(&'static str, &'static str)];

const LAYERS: &[(&str, Rows)] = &[
    ("pure", PURE),
    // One flow runs another only through an operation.
    ("pure/flow", &[("any", FLOWS)]),
    ("host", HOST),
    ("host/postgres", POSTGRES),
    ("host/node", NODE),
];

/// Modules that all of their siblings may import.
const SHARED: &[&str] = &[
    "pure/backoff",
    "pure/input",
    "pure/problem",
    "pure/quoting",
    "host/log",
    "host/os",
    "host/progress",
    "host/tls",
    "host/state_files",
    "host/node/state",
    "host/node/task",
];

const FLOWS: &str = "bootstrap cluster_init cutover demote node planned_stop promote rejoin \
                     replica_build restart rollout standby standby_leader switchover";

const PURE: Rows = &[
    ("postgres", "config keepalive"),
    ("config", "postgres"),
    ("config/section/restore", "cluster/cutover/Restore"),
    ("config/section/tags", "postgres shared"),
    ("cluster", "postgres config shared stored"),
    ("cluster/backups", "postgres config api/format/strip_output"),
    ("cluster/cutover/change", "postgres config shared api/format/strip_output"),
    ("cluster/standby_cluster/peer", "postgres config api/format/units"),
    ("operation", "chart machine postgres cluster"),
    ("machine", "chart operation postgres cluster"),
    ("machine/any", "chart operation node cluster"),
    ("machine/stack", "chart operation flow cluster node/cutover_part"),
    ("node", "machine operation postgres cluster config"),
    ("node/assess", "cluster operation postgres"),
    ("node/cutover_role", "flow cluster operation/Part"),
    ("node/rejoin", "flow cluster operation postgres"),
    ("node/release_cause", "flow cluster postgres/state"),
    ("node/requests", "flow cluster"),
    ("node/requests/preparation", "flow machine cluster"),
    ("node/requests/scheduled_restart", "cluster api/admin/restart/STARTED"),
    ("node/running_flows", "flow machine operation cluster/stop"),
    ("node/running_flows/retries", "chart flow machine operation postgres cluster config"),
    ("node/standby", "flow/standby machine operation postgres cluster config"),
    ("node/situation/builder", "flow machine/any cluster config"),
    ("node/start", "flow cluster operation postgres"),
    ("node/status", "flow postgres cluster"),
    ("node/tenure", "flow"),
    ("node/running_flows/unused_lease", "flow machine cluster"),
    ("node/wipe_check", "cluster config operation view"),
    ("flow", "chart machine operation node postgres cluster random"),
    ("flow/replica_build", "chart machine operation node postgres cluster config random"),
    ("flow/replica_build/failure", "chart machine operation api/format/strip_output"),
    ("flow/any", "chart machine operation postgres cluster config"),
    ("backoff", "cluster config"),
    ("guard", "cluster"),
    ("stuck_pods", "cluster"),
    ("suspension", "cluster config consensus guard"),
    ("watchdog", "cluster config consensus"),
    ("consensus", "machine postgres cluster config view random shared stored"),
    ("view", "postgres cluster config shared"),
    ("api", "postgres cluster config view"),
    // These responses include Surus's own diagnosis.
    ("api/admin", "postgres cluster config view why"),
    ("api/cluster", "postgres cluster config view why"),
    ("api/events", "postgres cluster config view why"),
    ("api/metrics/guard", "suspension/episode"),
    ("why", "postgres cluster config view api stored"),
    ("adoption", "postgres cluster config api node/outdated_state"),
    ("dump", "postgres cluster config view api why replay"),
    ("doctor", "postgres cluster config view api why watchdog"),
    ("doctor/restored_config", "adoption"),
    ("replay", "flow machine config/redact stored"),
    ("stored", "postgres cluster config shared suspension/episode"),
    ("stored/journal", "node/situation/LeaderTimeline"),
    ("web_view", "chart machine flow cluster config view api why dump doctor replay stored"),
];

/// From the bottom up. An import from a higher layer is limited to one file.
const HOST: Rows = &[
    ("storage", "postgres/datadir/external_dirs postgres/process/backends"),
    ("guard", "postgres/process/backends"),
    ("peer", "storage daemon/panics rest/server/connection_limit"),
    ("config", "postgres guard peer"),
    ("config/missing_wal", "postgres storage/saved_bounds"),
    ("rest_client", "storage config peer/OwnKeys peer/rest_proof rest/server/unix_socket"),
    ("rest", "rest_client peer/rest_proof daemon/panics"),
    ("rest/handle", "storage/journal"),
    ("rest/routes/cutover", "config/local_member config/bin_dir postgres/upgrade"),
    ("recent_logs", "postgres/postmaster/server_log storage/first_failures"),
    ("rest/routes/dump", "recent_logs"),
    ("rest/routes/read", "guard/suspension"),
    ("rest/routes/demotion", "config/local_member node/standby_cluster"),
    ("rest/routes/unlogged", "config/local_member postgres/recovery/unlogged"),
    ("rest/routes/saved_wal", "config/local_member"),
    ("consensus", "fatal storage guard peer config rest_client daemon/panics"),
    ("node", "postgres storage guard peer config rest consensus"),
    ("node/flow_actor", "fatal operations"),
    ("node/ha_loop", "operations guard/suspension"),
    (
        "node/maintenance/cutover",
        "postgres config/bin_dir operations/propose operations/cutover/directories",
    ),
    ("node/maintenance/first_failures", "storage recent_logs"),
    ("operations", "postgres guard config consensus node"),
    ("operations/cutover/restore", "postgres node storage/durable/reserve"),
    ("operations/cutover/saved_wal", "postgres node rest_client"),
    ("daemon", "fatal postgres storage guard config rest rest_client consensus node operations"),
];

const POSTGRES: Rows = &[
    ("parts", "process/pidfd"),
    ("conf/files", "process/written_files"),
    ("datadir", "client conf process"),
    ("recovery", "client conf process"),
    ("recovery/unlogged", "datadir/remove"),
    ("wal", "client process datadir recovery"),
    ("provision", "client conf process datadir recovery local_files"),
    ("replication", "client process provision"),
    ("postmaster", "client conf process datadir"),
    ("delta", "client datadir"),
    ("restore", "datadir local_files process provision"),
    ("local_files", "datadir/remove"),
    ("upgrade", "client datadir local_files process provision recovery/unlogged"),
];

const NODE: Rows = &[
    ("standby_cluster", "source"),
    ("health", "source"),
    ("health/monitor/sort_order", "source standby_cluster/remote_choice"),
    ("provision", "source standby_cluster archive health/second_primary"),
    ("logins", "source"),
    ("diagnostics", "source logins health maintenance provision standby_cluster/settings"),
    ("config_files", "source health hooks"),
    ("archive/retained_wal", "config_files"),
    ("standby", "source standby_cluster config_files"),
    ("standby/repair", "config_files flow_actor/ledger"),
    ("slots", "archive/progress source health config_files standby/repair"),
    ("api", "takeover watchdog health standby_cluster diagnostics config_files provision logins"),
    ("api/requests", "archive/listing standby_cluster diagnostics config_files provision"),
    ("status", "provision slots"),
    ("transitions", "hooks"),
    ("flow_actor", "health transitions"),
    (
        "ha_loop",
        "hooks maintenance watchdog health config_files standby slots flow_actor provision takeover",
    ),
];

/// What the commands may use of the daemon and of each other.
const COMMANDS: Rows = &[
    (
        "ctl",
        "pure host/config host/os/account host/os/fs host/os/procfs host/peer/OwnKeys \
         host/os/disk_space host/postgres/Connection \
         host/postgres/client/libpq_defaults host/postgres/client/session \
         host/postgres/datadir/bootstrap_marker host/postgres/provision/initdb host/rest_client \
         host/postgres/provision/custom_method host/recent_logs host/rest/ui/document \
         host/guard/orphans host/os/input_file host/storage/decommission host/storage/offline_dump",
    ),
    ("demo", "pure host/config/bin_dir host/os/account host/os/disk_space host/os/private_file"),
    (
        "tools",
        "pure ctl host/config/check_ports host/config/examine host/config/whole \
         host/config/local_member/member_of host/config/missing_wal host/os/account \
         host/os/clock host/os/fs \
         host/os/private_file host/os/rng host/peer/OwnKeys host/rest_client/plain_agent \
         host/state_files \
         host/storage/decommission host/storage/journal host/storage/load host/storage/raft_log",
    ),
    ("tools/kubernetes", "pure ctl host/os/clock host/rest_client"),
];

/// Returns true if `rows` lets `module` import `path`. Both are relative to the rows' directory.
fn is_allowed(rows: Rows, module: &str, path: &str) -> bool {
    let rows = rows.iter().filter(|(name, _)| is_within(module, name));
    let allowed = rows.max_by_key(|(name, _)| name.len()).map_or("", |(_, allowed)| allowed);
    is_within(path, first(module)) || allowed.split(' ').any(|prefix| is_within(path, prefix))
}

fn first(path: &str) -> &str {
    path.split('/').next().unwrap_or(path)
}

/// Returns true if `module` must not import `path`.
fn is_forbidden(modules: &Modules, module: &str, path: &str) -> bool {
    if COMMANDS.iter().any(|(command, _)| is_within(module, command)) {
        return !is_allowed(COMMANDS, module, path);
    }
    LAYERS.iter().any(|(directory, rows)| {
        let prefix = format!("{directory}/");
        let Some((module, path)) = module.strip_prefix(&prefix).zip(path.strip_prefix(&prefix))
        else {
            return false;
        };
        let sibling = prefix + first(path);
        // `pure/chart` has no file, because it is an alias of the statechart crate.
        let is_module = modules.contains_key(&sibling) || sibling == "pure/chart";
        is_module && !SHARED.contains(&sibling.as_str()) && !is_allowed(rows, module, path)
    })
}

#[test]
fn imports_follow_layers() {
    let modules = modules();
    let mut errors = vec![];
    for (module, source) in &modules {
        let paths = source.imports.iter().filter(|path| is_forbidden(&modules, module, path));
        errors
            .extend(paths.map(|path| format!("{module} must not import {path}; see {}", file!())));
    }
    assert_none(errors);
}

#[test]
fn import_against_layers_is_detected() {
    let modules = ["pure/flow", "pure/flow/promote", "pure/operation"];
    let modules = modules.map(|module| (module.to_owned(), parse(module, ""))).into();
    for (module, path, expected) in [
        ("pure/flow/demote", "pure/operation/Operation", false),
        ("pure/flow/demote", "pure/flow/promote/State", true),
        ("pure/node/status", "pure/flow/promote", false),
        ("pure/node/status", "pure/operation", true),
        ("pure/without_row", "pure/operation", true),
        ("ctl/command/list", "host/config/load_file", false),
        ("ctl/command/list", "host/configs", true),
        ("ctl/command/list", "sim/engine", true),
        ("ctl/command/list", "demo/plan", true),
    ] {
        assert_eq!(is_forbidden(&modules, module, path), expected, "{module} imports {path}");
    }
}

#[test]
fn commands_use_every_allowed_import() {
    let modules = modules();
    for (command, allowed) in COMMANDS {
        let sources = modules.iter().filter(|(module, _)| is_within(module, command));
        let imports: Vec<&String> = sources.flat_map(|(_, source)| &source.imports).collect();
        for prefix in allowed.split(' ') {
            let is_used = imports.iter().any(|path| is_within(path, prefix));
            assert!(is_used, "{command} no longer imports {prefix}; remove it from COMMANDS");
        }
    }
}

/// Returns the files on import cycles, counting only the imports for which `counts` is true.
fn files_on_cycles(modules: &Modules, counts: fn(&str, &str) -> bool) -> Vec<&str> {
    let file_of = |path: &str| {
        let mut parents = std::iter::successors(Some(path), |it| Some(it.rsplit_once('/')?.0));
        parents.find_map(|parent| Some(modules.get_key_value(parent)?.0.as_str()))
    };
    let mut graph = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (module, source) in modules {
        let files = source.imports.iter().filter_map(|path| file_of(path));
        graph.insert(module, files.filter(|file| counts(module, file)).collect());
    }
    // A file that imports no remaining file, or that none of them imports, is on no cycle.
    loop {
        let files: BTreeSet<&str> = graph.keys().copied().collect();
        let imported: BTreeSet<&str> = graph.values().flatten().copied().collect();
        graph.retain(|file, imports| imported.contains(file) && !imports.is_disjoint(&files));
        if graph.len() == files.len() {
            return graph.into_keys().collect();
        }
    }
}

/// A module and its submodules may use each other. The graph is therefore checked twice: without
/// imports from submodules, and without imports from parent modules.
fn cycles(modules: &Modules) -> Vec<&str> {
    let mut files = files_on_cycles(modules, |module, file| !is_within(file, module));
    files.extend(files_on_cycles(modules, |module, file| !is_within(module, file)));
    files
}

#[test]
fn imports_have_no_cycles() {
    let modules = modules();
    let files = cycles(&modules);
    assert!(files.is_empty(), "import cycle; move the shared items to one file: {files:#?}");
}

#[test]
fn cycle_through_submodule_is_detected() {
    let with_child = |child| -> Modules {
        let files = [
            ("host/a", "use crate::b::B;"),
            ("host/b", "mod c; fn f() { c::g() }"),
            ("host/b/c", child),
        ];
        files.map(|(module, text)| (module.to_owned(), parse(module, text))).into()
    };
    assert_eq!(cycles(&with_child("use crate::a::A;")), ["host/a", "host/b", "host/b/c"]);
    assert!(cycles(&with_child("use super::B;")).is_empty());
}

/// Each row has a name, the modules that may use it, and the reason why no other module may.
const RESTRICTED: &[(&str, &str, &str)] = &[
    ("Machine::start", "pure sim/fuzz", USE_FRAME),
    ("Machine::resume", "pure sim/fuzz", USE_FRAME),
    ("persist", "pure sim/fuzz host/consensus sim/driver/consensus", USE_FRAME),
    ("facts::of", "sim/check sim/driver/monitor", "a node decides with `facts::own`"),
    ("statvfs", "host/os/disk_space", "use `DiskSpace::of`"),
    ("says", "pure/problem sim", "only tests and the simulator may match on a message"),
];
const USE_FRAME: &str = "run flows through `Frame`, so that daemon and simulator share its rules";

#[test]
fn restricted_names_stay_in_their_modules() {
    let modules = modules();
    assert_none(RESTRICTED.iter().flat_map(|(name, allowed, reason)| {
        let users = modules.iter().filter(move |(_, source)| source.names.contains(*name));
        let others =
            users.filter(move |(module, _)| !allowed.split(' ').any(|it| is_within(module, it)));
        others.map(move |(module, _)| format!("{module} must not use `{name}`: {reason}"))
    }));
}

/// Spawned work outlives a change of role unless it runs in `task::during`.
#[test]
fn only_listed_modules_spawn_work() {
    let allowed = "api/reload/credentials api/requests ha_loop/preparation ha_loop/rollout \
                   ha_loop/scheduled_restart health/monitor health/monitor/crash \
                   health/monitor/held_wal health/monitor/postmaster \
                   health/monitor/sort_order standby/check standby/restore_command task";
    let spawns = |it: &Source| {
        ["actix::spawn", "tokio::spawn", "detach"].iter().any(|n| it.names.contains(*n))
    };
    let modules = modules();
    let spawning = modules.iter().filter(|(_, source)| spawns(source));
    let spawning = spawning.filter_map(|(path, _)| path.strip_prefix("host/node/"));
    let unlisted = spawning.filter(|path| !allowed.split(' ').any(|it| it == *path));
    assert_none(unlisted.map(|path| format!("host/node/{path} must not spawn work; add a `Task`")));
}

/// No other test would notice a task that is never started.
#[test]
fn every_task_is_registered() {
    let registry = super::read("src/host/daemon/tasks.rs");
    let mut errors = Vec::new();
    for file in super::files_under(&["src/host"], ".rs") {
        for line in super::read(&file).lines() {
            let name =
                line.strip_prefix("impl Task for ").map(|it| it.trim_end_matches([' ', '{']));
            let missing = name.filter(|name| !registry.contains(&format!("::{name}>(context);")));
            errors.extend(missing.map(|name| format!("start {name} in src/host/daemon/tasks.rs")));
        }
    }
    assert_none(errors);
}

//! Who may name whom: the layers of `src/pure`, and the doors of the daemon.
use std::collections::BTreeSet;
use std::fs;

use super::text::{code, paths, without_tests};
use super::{below, caught, every};

/// Who in `src/pure` may name whom. A module may always name itself.
/// A file's own row (`module/file`) goes before its module's.
const LAYERS: &[(&str, &[&str])] = &[
    ("chart", &[]),
    ("postgres", &["config", "keepalive"]),
    ("config", &["postgres"]),
    ("cluster", &["postgres", "config", "shared"]),
    ("operation", &["chart", "machine", "postgres", "cluster"]),
    ("machine", &["chart", "operation", "postgres", "cluster"]),
    ("machine/any", &["chart", "operation", "node", "cluster"]),
    ("machine/stack", &["chart", "operation", "flow", "cluster"]),
    ("node/assess", &["cluster", "operation", "postgres"]),
    ("node/clearing", &["cluster", "config", "operation", "view"]),
    ("node/known", &["flow", "machine", "operation"]),
    ("node/requests", &["flow"]),
    ("node/status", &["flow", "postgres", "cluster"]),
    ("node", &["machine", "operation", "postgres", "cluster", "config"]),
    ("flow/any", &["chart", "machine", "operation", "postgres", "cluster", "config"]),
    ("flow", &["chart", "machine", "operation", "node", "postgres", "cluster", "random"]),
    ("guard", &["cluster"]),
    ("watchdog", &["cluster", "config", "consensus"]),
    ("consensus", &["machine", "postgres", "cluster", "config", "view", "random", "shared"]),
    ("view", &["postgres", "cluster", "config", "shared"]),
    ("patroni", &["postgres", "cluster", "config", "view"]),
    ("dump", &["postgres", "cluster", "config", "view", "patroni"]),
    ("doctor", &["postgres", "cluster", "config", "view", "patroni", "watchdog"]),
    ("replay", &["flow", "machine"]),
];

/// What the programs outside the daemon may name of `host`, and of each other: a module, or one name in it.
const DOORS: &[(&str, &[&str])] = &[
    (
        "ctl",
        &[
            "host::config",
            "host::dump",
            "host::member::local_host",
            "host::peer::OwnKeys",
            "host::postgres::Connection",
            "host::postgres::account",
            "host::postgres::bootstrap_marker",
            "host::postgres::create",
            "host::postgres::files",
            "host::postgres::home_files",
            "host::postgres::processes",
            "host::postgres::refusal::sqlstate",
            "host::postgres::session",
            "host::removal",
            "host::rest_client",
        ],
    ),
    ("demo", &["host::postgres::account", "host::programs"]),
    (
        "tools",
        &[
            "ctl",
            "host::clock",
            "host::journal",
            "host::member::member_of",
            "host::peer::OwnKeys",
            "host::postgres::account",
            "host::postgres::files",
            "host::removal",
            "host::rest_client::plain_agent",
            "host::restored",
            "host::rng",
            "host::store",
        ],
    ),
];

fn keeps_to_its_layer(file: &str, source: &str) -> Vec<String> {
    let module = module_of(file);
    let code = code(without_tests(source));
    let named = paths(&code, &module);
    let complaints = named.iter().filter_map(|path| {
        let why = forbidden(&module, path)?;
        Some(format!("{file}: names {}: {why}", path.join("::")))
    });
    complaints.collect::<BTreeSet<_>>().into_iter().collect()
}

/// `src/pure/flow/mod.rs` → pure flow; `src/pure/operation.rs` → pure operation.
fn module_of(file: &str) -> Vec<String> {
    let path = file.trim_start_matches("src/").trim_end_matches(".rs").trim_end_matches("/mod");
    path.split('/').filter(|part| *part != "lib" && *part != "main").map(str::to_owned).collect()
}

fn forbidden(module: &[String], path: &[String]) -> Option<String> {
    let part = |path: &[String], at: usize| path.get(at).cloned().unwrap_or_default();
    let (home, from) = (part(module, 0), part(module, 1));
    let (there, to) = (part(path, 0), part(path, 1));
    match (home.as_str(), there.as_str()) {
        ("ctl" | "demo" | "tools", "pure") => return None,
        ("ctl" | "demo" | "tools", _) if home != there => return no_door(&home, path),
        ("pure" | "host" | "sim", "ctl" | "demo" | "tools") => {
            return Some("ctl, demo and tools stand outside: nothing inside needs them".into());
        }
        ("pure", "host" | "sim") => return Some("what is decided knows no world".into()),
        ("host", "sim") => return Some("the product knows no simulator".into()),
        ("sim", "host") => return Some("the simulator replaces the real world".into()),
        ("pure", "pure") => {}
        _ => return None,
    }
    // Everything may fail, and says so alike.
    if from.is_empty() || to.is_empty() || to == "problem" {
        return None;
    }
    if from == to {
        let (one, other) = (part(module, 2), part(path, 2));
        let flows =
            from == "flow" && !one.is_empty() && one != "any" && is_module(&other) && one != other;
        return flows.then(|| "a flow runs another only by an operation".into());
    }
    let own = format!("{from}/{}", part(module, 2));
    let row = |wanted: &str| LAYERS.iter().find(|(name, _)| *name == wanted);
    let Some((_, allowed)) = row(&own).or_else(|| row(&from)) else {
        return Some(format!("`{from}` has no row in LAYERS of tests/tidy: give it one"));
    };
    (!allowed.contains(&to.as_str())).then(|| format!("`{from}` may only name {allowed:?}"))
}

/// Why a program outside the daemon may not name this path.
fn no_door(program: &str, path: &[String]) -> Option<String> {
    let named = path.join("::");
    let (_, doors) = DOORS.iter().find(|(name, _)| *name == program)?;
    let open = |door: &&str| named == **door || named.starts_with(&format!("{door}::"));
    (!doors.iter().any(open)).then(|| format!("`{program}` may only name {doors:?}"))
}

fn is_module(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_lowercase())
}

#[test]
fn imports_go_one_way() {
    every(&["src"], keeps_to_its_layer);
}

#[test]
fn imports_against_the_layers_are_caught() {
    let chart = "src/pure/chart/step.rs";
    caught(
        &keeps_to_its_layer(chart, "use crate::pure::operation::Operation;"),
        "pure::operation::Operation",
    );
    caught(&keeps_to_its_layer(chart, "use super::super::machine::Flow;"), "pure::machine::Flow");
    caught(&keeps_to_its_layer(chart, "use crate::{pure::{chart::x, flow::y}, z};"), "flow::y");
    assert!(keeps_to_its_layer(chart, "use super::{Chart, draw::mermaid as m, Edge};").is_empty());
    let flow = "src/pure/flow/demote.rs";
    caught(&keeps_to_its_layer(flow, "use super::promote::State;"), "only by an operation");
    caught(&keeps_to_its_layer(flow, "use crate::host::clock;"), "knows no world");
    assert!(
        keeps_to_its_layer(flow, "use crate::pure::operation::{Operation, StopMode};").is_empty()
    );
    caught(&keeps_to_its_layer("src/host/run.rs", "use crate::sim::world;"), "no simulator");
    caught(&keeps_to_its_layer("src/sim/world.rs", "use crate::host::clock;"), "real world");
    caught(
        &keeps_to_its_layer("src/pure/new.rs", "use super::operation::Operation;"),
        "no row in LAYERS",
    );
}

#[test]
fn doors_of_the_daemon_are_watched() {
    for inside in ["src/host/run.rs", "src/host/lost_state.rs", "src/sim/world.rs", "src/pure/x.rs"]
    {
        caught(&keeps_to_its_layer(inside, "use crate::ctl::client;"), "stand outside");
    }
    let ctl = |source: &str| keeps_to_its_layer("src/ctl/list.rs", source);
    caught(&ctl("use crate::sim::world;"), "`ctl` may only name");
    caught(&ctl("use crate::host::run::run;"), "`ctl` may only name");
    caught(&ctl("use crate::host::configs;"), "`ctl` may only name");
    caught(&ctl("use crate::demo::plan;"), "`ctl` may only name");
    let good = "use crate::{ctl::row, pure::x}; use crate::host::{dump, member::local_host};";
    assert!(ctl(good).is_empty());
}

/// A door that nobody uses is open for nothing.
#[test]
fn every_door_is_used() {
    for (program, doors) in DOORS {
        let sources = below(&format!("src/{program}"), "rs");
        let named: Vec<String> = sources
            .iter()
            .flat_map(|file| paths(&code(&fs::read_to_string(file).expect("a source file")), &[]))
            .map(|path| path.join("::"))
            .collect();
        for door in *doors {
            let used = named.iter().any(|n| n == door || n.starts_with(&format!("{door}::")));
            assert!(used, "`{program}` names {door} no more: shut the door");
        }
    }
}

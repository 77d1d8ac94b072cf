//! `surus dump`: prints the state of a running daemon, or reads the state of a stopped daemon from
//! its files.
use std::ffi::OsString;
use std::iter;

use clap::{Parser, ValueEnum};
use serde_json::{Map, Value, json};

use crate::ctl::client::{self, Client};
use crate::ctl::config_file::ConfigOption;
use crate::ctl::render::table;
use crate::ctl::{Outcome, Stop};
use surus_host::config::examine_node;
use surus_host::storage::offline_dump::from_state_dir;
use surus_pure::dump::text::text;
use surus_pure::dump::{SCHEMA, add_keys};
use surus_pure::patroni::format::python_json::dumps;

/// Print the complete state of a node
#[derive(Parser, Debug)]
#[command(disable_version_flag = true)]
pub(crate) struct Arguments {
    #[command(flatten)]
    config: ConfigOption,
    /// Output format; the JSON has a stable schema
    #[arg(short, long, value_enum, default_value_t)]
    format: Format,
    /// Same as -f json
    #[arg(long, conflicts_with = "format")]
    json: bool,
    /// Dump every reachable member
    #[arg(long)]
    all: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Format {
    #[default]
    Pretty,
    Json,
}

/// Runs `surus dump` with the arguments that follow the subcommand, and returns the exit code.
pub fn run(args: Vec<OsString>) -> i32 {
    let argv = iter::once(OsString::from("surus dump")).chain(args);
    match Arguments::try_parse_from(argv) {
        Ok(arguments) => crate::ctl::exit_code(perform(&arguments)),
        Err(error) => crate::ctl::print_usage(&error),
    }
}

pub(crate) fn perform(arguments: &Arguments) -> Outcome {
    let config = client::load_named(&arguments.config.find()?)?;
    let as_json = arguments.json || arguments.format == Format::Json;
    let client = Client::of(config);
    if arguments.all {
        return print_all(&client, as_json);
    }
    let dump = local_dump(&client)?;
    table::line(&if as_json { dumps(&dump) } else { text(&dump) });
    Ok(())
}

/// Returns the local node's dump, from the daemon if it responds and otherwise from its state
/// directory.
fn local_dump(client: &Client) -> Outcome<Value> {
    let config = client.config.as_ref().ok_or("no configuration")?;
    let mut errors = Vec::new();
    for endpoint in client::local_endpoints(config) {
        match client.get(&endpoint, "/dump").and_then(client::parse) {
            Ok(dump) if dump["node"] == config.name => return Ok(dump),
            Ok(dump) => errors.push(format!("{endpoint} belongs to node {}", dump["node"])),
            Err(error) => errors.push(error.to_string()),
        }
    }
    let mut dump = from_state_dir(config).map_err(|error| {
        Stop::Error(format!("no daemon responded ({}) and {error}", errors.join("; ")))
    })?;
    if let Some(complete) = examine_node(&config.path).config {
        add_keys(&mut dump, &complete);
    }
    Ok(dump)
}

fn print_all(client: &Client, as_json: bool) -> Outcome {
    // This request provides the certificates that identify the other members.
    client.cluster().ok();
    let mut dumps_found = Vec::new();
    let mut unreachable = Map::new();
    let own_dump = local_dump(client)?;
    let name = own_dump["node"].clone();
    for member in own_dump["cluster"]["members"].as_object().into_iter().flatten().map(|m| m.1) {
        if member["name"] == name {
            continue;
        }
        let base = client::base(member["api_url"].as_str().unwrap_or_default());
        match client.get(&base, "/dump").and_then(client::parse) {
            Ok(dump) => dumps_found.push(dump),
            Err(error) => {
                let name = member["name"].as_str().unwrap_or_default();
                unreachable.insert(name.to_owned(), error.to_string().into());
            }
        }
    }
    dumps_found.insert(0, own_dump);
    if as_json {
        let all = json!({"schema": SCHEMA, "dumps": dumps_found, "unreachable": unreachable});
        table::line(&dumps(&all));
        return Ok(());
    }
    for dump in &dumps_found {
        table::line(&text(dump));
    }
    for (name, error) in &unreachable {
        table::line(&format!(
            "could not get a dump from {name}: {}",
            error.as_str().unwrap_or_default()
        ));
    }
    Ok(())
}

//! `surus dump`: prints the state and the history of a running daemon, or reads those of a stopped
//! daemon from its files. The output is safe to publish.
use std::time::Duration;

use clap::{Parser, ValueEnum};
use serde_json::{Map, Value, json};

use crate::ctl::client::{self, Client, Endpoint};
use crate::ctl::config_file::ConfigOption;
use crate::ctl::render::table;
use crate::ctl::{Outcome, Stop};
use surus_host::recent_logs;
use surus_host::storage::offline_dump::from_state_dir;
use surus_pure::api::format::python_json::dumps;
use surus_pure::dump::SCHEMA;
use surus_pure::dump::publish::hide_private;
use surus_pure::dump::text::text;
use surus_pure::problem::Problem;

/// Longer than a daemon waits in total for its journal and its logs on a hung disk.
const DUMP_WAIT: Duration = Duration::from_secs(40);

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

pub(crate) fn perform(arguments: &Arguments) -> Outcome {
    let client = Client::of(client::load_named(&arguments.config.find()?)?);
    let file = if arguments.all { all_dumps(&client)? } else { local_dump(&client)? };
    let as_json = arguments.json || arguments.format == Format::Json;
    table::line(&if as_json { dumps(&file) } else { text(&file) });
    Ok(())
}

/// Requests the dump of one daemon.
fn request(client: &Client, to: &Endpoint) -> Result<Value, Problem> {
    // A frozen daemon fails this request much sooner than the next one.
    client.get(to, "/liveness")?;
    let mut dump = client::parse(client.call("GET", to, "/dump?history", None, DUMP_WAIT)?)?;
    // A member that is refused for its version still responds, and may not hide everything.
    hide_private(&mut dump);
    Ok(dump)
}

/// Returns the local node's dump, from the daemon if it responds and otherwise from its state
/// directory.
fn local_dump(client: &Client) -> Outcome<Value> {
    let config = client.config.as_ref().ok_or("no configuration")?;
    let (mut errors, mut is_listening) = (Vec::new(), false);
    for endpoint in client::local_endpoints(config) {
        match request(client, &Endpoint::from(&endpoint)) {
            Ok(dump) if dump["node"] == config.name => return Ok(dump),
            Ok(dump) => errors.push(format!("{endpoint} belongs to node {}", dump["node"])),
            Err(error) => {
                errors.push(error.to_string());
                is_listening = is_listening || client::is_listening(&endpoint);
            }
        }
    }
    let errors = errors.join("; ");
    let mut dump = from_state_dir(config)
        .map_err(|error| Stop::Error(format!("no daemon responded ({errors}) and {error}")))?;
    if is_listening {
        dump["verdict"]["sentence"] = json!(format!(
            "the daemon accepts connections but does not respond ({errors}); this is its state \
             directory"
        ));
    }
    recent_logs::add(&mut dump, config, Vec::new());
    recent_logs::add_first_failures(&mut dump, config, None);
    hide_private(&mut dump);
    Ok(dump)
}

fn all_dumps(client: &Client) -> Outcome<Value> {
    // This request provides the certificates that identify the other members.
    client.cluster().ok();
    let own = local_dump(client)?;
    let members = own["cluster"]["members"].as_object().into_iter().flat_map(Map::values);
    let others: Vec<Value> = members.filter(|it| it["name"] != own["node"]).cloned().collect();
    let results = client::concurrently(&others, |member| {
        let text = |key: &str| member[key].as_str().unwrap_or_default();
        request(client, &Endpoint::of_member(text("name"), text("api_url")))
    });
    let (mut found, mut unreachable) = (vec![own], Map::new());
    for (member, result) in others.iter().zip(results) {
        match result {
            Ok(dump) => found.push(dump),
            Err(error) => {
                let name = member["name"].as_str().unwrap_or_default();
                unreachable.insert(name.to_owned(), error.to_string().into());
            }
        }
    }
    Ok(json!({"schema": SCHEMA, "dumps": found, "unreachable": unreachable}))
}

//! `why`: explains the last change of primary, or whether a member could be promoted now.
pub(super) mod text;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::ctl::args::Why;
use crate::ctl::client::{Client, decode, parse};
use crate::ctl::input::read_json;
use crate::ctl::render::table::line;
use crate::ctl::{Outcome, Stop};
use surus_pure::api::bodies::diagnosis::Diagnosis;
use surus_pure::input::RECORDING_BYTES_MAX;
use surus_pure::problem::ResultExt;
use surus_pure::web_view::{Recording, recorded_why};
use surus_pure::why::Explanation;
use surus_pure::why::milestones::GuardAction;

/// The response to `GET /why`.
#[derive(serde::Deserialize)]
struct Body {
    #[serde(flatten)]
    explanation: Explanation,
    #[serde(default)]
    standby_cluster: bool,
    #[serde(default)]
    guard: Vec<GuardAction>,
    #[serde(default)]
    out_of_service: BTreeMap<String, Diagnosis>,
    #[serde(default)]
    waits: BTreeMap<String, Vec<Diagnosis>>,
    no_synchronous: Option<String>,
    no_synchronous_remedy: Option<String>,
}

pub fn why(client: &Client, task: &Why) -> Outcome {
    print(fetch(client, "/why", "why")?, task)
}

/// Like [`why`], for the time at which the dumps were taken.
pub(crate) fn from_dumps(task: &Why) -> Outcome {
    let mut recording = Recording::default();
    for file in &task.dump {
        recording.add(&read_json(file, RECORDING_BYTES_MAX)?).context(file.display())?;
    }
    let body: Body = decode(recorded_why(&recording)?)?;
    if task.member.is_some() && body.explanation.members.is_empty() {
        return Err("the dump of a stopped daemon does not show who could be promoted".into());
    }
    print(body, task)
}

fn print(body: Body, task: &Why) -> Outcome {
    let Body { explanation, standby_cluster, guard, out_of_service, no_synchronous, .. } = body;
    let remedy = body.no_synchronous_remedy.map(|it| format!("; {it}")).unwrap_or_default();
    let mut waits = body.waits;
    let is_json = task.format.is_json();
    let Some(name) = &task.member else {
        line(&if is_json {
            let mut body = json!(explanation);
            body["guard"] = json!(guard);
            body["out_of_service"] = json!(out_of_service);
            body["waits"] = json!(waits);
            body["no_synchronous"] = json!(no_synchronous);
            body.to_string()
        } else {
            let warning = no_synchronous.map(|text| text + &remedy);
            text::cluster(&explanation, standby_cluster, &out_of_service, &warning)
                + &text::waits(&waits)
                + &text::guard(&guard)
        });
        return Ok(());
    };
    let Some(member) = explanation.members.iter().find(|it| it.member == *name) else {
        let names: Vec<&str> = explanation.members.iter().map(|it| it.member.as_str()).collect();
        let (scope, names) = (&explanation.scope, names.join(", "));
        return Err(
            format!("{name} is not a member of cluster {scope}; its members are {names}").into()
        );
    };
    waits.retain(|member, _| member == name);
    let text = text::member(&explanation, member, out_of_service.get(name)) + &text::waits(&waits);
    line(&if is_json { json!(member).to_string() } else { text });
    if member.promotable { Ok(()) } else { Err(Stop::Code(1)) }
}

/// Formats the latest suspensions and stops by a guard, to follow another text. The result is empty
/// if the request fails.
pub(super) fn guard_actions(client: &Client) -> String {
    let body: Outcome<Body> = fetch(client, "/why", "history");
    body.map(|body| text::guard(&body.guard)).unwrap_or_default()
}

/// Reads a path below `/why` for the command `what`.
pub(super) fn fetch<T: DeserializeOwned>(client: &Client, path: &str, what: &str) -> Outcome<T> {
    let response = client.any(path)?;
    let invalid = |error| format!("could not read the response to `{what}`: {error}").into();
    Deserialize::deserialize(&parse(response)?).map_err(invalid)
}

/// Encodes a value for a query string.
pub(super) fn percent_encoded(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

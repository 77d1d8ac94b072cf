//! Checks a change of the dynamic configuration before it is stored. A witness has no PostgreSQL
//! binary, so it delegates the check to another member with `POST /check-config`.
use std::time::Duration;

use serde_json::Value;

use crate::os::procfs::blocking;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::{current, snapshot};
use crate::rest_client::{Client, Endpoint};
use surus_pure::api::snapshot::Snapshot;
use surus_pure::config::Config;
use surus_pure::postgres::guc::entries::{Effect, effect_of};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

/// A member that has PostgreSQL.
struct Checker {
    name: String,
    endpoint: Endpoint,
    /// The fingerprint of its self-signed REST certificate, if it has one.
    pin: Option<String>,
}

/// On a witness, has another member check `change`. Does nothing on other nodes.
///
/// # Errors
/// 400 if the member refuses the change, and 503 if no member could check it.
pub async fn delegate(handle: &Handle, change: &Value) -> Result<(), Reply> {
    let (config, effect) = (current(handle), effect_of(change));
    if config.postgresql.is_some() || effect == Effect::None {
        return Ok(());
    }
    let mut failures = Vec::new();
    for checker in snapshot(handle, checkers) {
        let (name, config, change) = (checker.name.clone(), Config::clone(&config), change.clone());
        let request = blocking(move || {
            let client = Client::for_member(config, &checker.endpoint, checker.pin);
            client.call("POST", &checker.endpoint, "/check-config", Some(&change), RESPONSE_TIMEOUT)
        });
        match request.await.and_then(|answer| answer) {
            Ok(answer) if answer.code == 200 => return Ok(()),
            Ok(answer) if answer.code == 400 => {
                return Err(Reply::error(400, format!("{} (checked by {name})", answer.body)));
            }
            Ok(answer) => failures.push(format!("{name} responded with status {}", answer.code)),
            Err(problem) => failures.push(format!("{name}: {problem}")),
        }
    }
    // If there is no such member yet, the first one validates the stored values before writing.
    if failures.is_empty() || effect == Effect::OnlyRemoves {
        return Ok(());
    }
    let text = format!(
        "this node is a witness, and no member with PostgreSQL could check the change ({}); send \
         it to such a member; nothing was changed",
        failures.join("; ")
    );
    Err(Reply::error(503, text))
}

/// Returns the members that have PostgreSQL, the most recently reachable first.
fn checkers(snapshot: &Snapshot) -> Vec<Checker> {
    let view = snapshot.view;
    // Only a registered witness delegates. Otherwise delegation could loop forever.
    if view.cluster.members.get(&view.own_id).is_some_and(|own| !own.witness) {
        return Vec::new();
    }
    let mut members: Vec<_> = view.cluster.members.iter().filter(|(_, it)| !it.witness).collect();
    members.sort_by_key(|(id, _)| std::cmp::Reverse(view.facts.get(*id).map(|it| it.heard_at)));
    let checkers = members.into_iter().map(|(id, member)| {
        let pin = view.facts.get(id).and_then(|peer| peer.facts.certificate.clone());
        let endpoint = Endpoint::of_member(&member.name, &member.api_url);
        Checker { name: member.name.clone(), endpoint, pin }
    });
    checkers.collect()
}

//! `members rekey`: makes members generate new keys, one member at a time.
use serde_json::Value;

use crate::ctl::Outcome;
use crate::ctl::args::RekeyMembers;
use crate::ctl::client::{ACTION_WAIT, Client, base};
use crate::ctl::render::table::line;

pub fn rekey(client: &Client, args: &RekeyMembers) -> Outcome {
    let body = client.cluster()?;
    let members = &body["surus"]["members"];
    let names = match args.all {
        true => members.as_object().into_iter().flat_map(|all| all.keys().cloned()).collect(),
        false => args.names.clone(),
    };
    for name in &names {
        rekey_one(client, name, &members[name.as_str()])?;
    }
    Ok(())
}

fn rekey_one(client: &Client, name: &str, member: &Value) -> Outcome {
    let url = member["api_url"].as_str();
    let url = url.ok_or_else(|| format!("{name} is not a member of the cluster"))?;
    let answer = client.call("POST", &base(url), "/rekey", None, ACTION_WAIT)?;
    match answer.code {
        200 | 202 => line(answer.body.trim()),
        _ => return Err(format!("{name}: {}", answer.body.trim()).into()),
    }
    Ok(())
}

//! `members rekey`: makes members generate new keys, one member at a time.
use crate::ctl::Outcome;
use crate::ctl::args::RekeyMembers;
use crate::ctl::client::{ACTION_WAIT, Client, Endpoint, listing};
use crate::ctl::render::table::line;

pub fn rekey(client: &Client, args: &RekeyMembers) -> Outcome {
    let members = listing(client)?.surus.members;
    let names = if args.all { members.keys().cloned().collect() } else { args.names.clone() };
    for name in &names {
        let member =
            members.get(name).ok_or_else(|| format!("{name} is not a member of the cluster"))?;
        rekey_one(client, name, &member.api_url)?;
    }
    Ok(())
}

fn rekey_one(client: &Client, name: &str, url: &str) -> Outcome {
    let answer =
        client.call("POST", Endpoint::of_member(name, url), "/rekey", None, ACTION_WAIT)?;
    match answer.code {
        200 | 202 => line(answer.body.trim()),
        _ => return Err(format!("{name}: {}", answer.body.trim()).into()),
    }
    Ok(())
}

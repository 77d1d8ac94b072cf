//! `members add`: prints the configuration for a new node with a new join token (CON-8).
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use super::change::rows;
use crate::ctl::Outcome;
use crate::ctl::args::{AddMember, JoinRole, NewToken};
use crate::ctl::client::{Client, OutageTimer};
use crate::ctl::command::tokens;
use crate::ctl::render::table::{line, yaml};
use crate::ctl::steps::StepWatch;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum wait for the operator to start the new member, or for its next progress.
const WAIT_MAX: Duration = Duration::from_secs(24 * 3600);

pub fn add(client: &Client, args: &AddMember) -> Outcome {
    let role = match (args.witness, args.learner) {
        (true, _) => JoinRole::Witness,
        (_, true) => JoinRole::Learner,
        _ => JoinRole::Voter,
    };
    let scope = yaml(&json!({"scope": client.scope(&client.cluster()?)}));
    let before = names(client)?;
    let (token, issuers) =
        tokens::issue(client, &NewToken { role, ttl: args.ttl.clone(), uses: 1 })?;
    let postgresql = match role {
        JoinRole::Witness => "omit the `postgresql` section",
        _ => "copy the `postgresql` section from another node",
    };
    line(&format!(
        "# Add this to the new node's configuration file, which also needs `name` and `restapi`; \
         {postgresql}.\n\
         # Then start Surus on that node. The token is valid for one node until {}.\n\
         {scope}\n\
         raft:\n  data_dir: /var/lib/surus/raft\n  self_addr: ADDRESS-OF-THE-NEW-NODE\n  token: {}",
        issuers.until,
        token.text()
    ));
    if args.wait { wait(client, &before, role) } else { Ok(()) }
}

fn names(client: &Client) -> Outcome<Vec<Value>> {
    Ok(rows(client)?.into_iter().map(|member| member["name"].clone()).collect())
}

/// Prints each status change of the new member until it has reached its requested role.
fn wait(client: &Client, before: &[Value], role: JoinRole) -> Outcome {
    let (mut steps, mut reported, mut silence) =
        (StepWatch::begin(), Value::Null, OutageTimer::default());
    while steps.idle() < WAIT_MAX {
        let members = silence.tolerate(rows(client))?.unwrap_or_default();
        let new = members.into_iter().find(|member| !before.contains(&member["name"]));
        if let Some(member) = new {
            let vote = member["vote"].clone();
            if vote != reported {
                let text = |value: &Value| value.as_str().unwrap_or("?").to_owned();
                eprintln!("{} is a {}", text(&member["name"]), text(&vote));
                reported = vote;
            }
            if role == JoinRole::Learner || reported == "voter" || reported == "witness" {
                return Ok(());
            }
        }
        steps.poll(client);
        sleep(POLL_INTERVAL);
    }
    Err("the new node is not a voter yet; check its log for the reason".into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::ctl::testing;

    /// A base backup can take hours, and daemons may restart in the meantime.
    #[test]
    fn wait_tolerates_briefly_unreachable_member() {
        let mut requests = 0;
        let client = testing::client(move |_| {
            requests += 1;
            // The first request gets no response.
            (requests > 1).then(|| json!([{"name": "n4", "vote": "voter"}]))
        });
        assert_eq!(wait(&client, &[], JoinRole::Voter), Ok(()));
    }
}

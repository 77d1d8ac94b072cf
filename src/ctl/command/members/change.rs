//! Membership changes: setting votes, removing and replacing members, and moving the arbiter.
use std::thread::sleep;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::ctl::args::{RemoveMember, ReplaceMember};
use crate::ctl::client::{ACTION_WAIT, Client, Endpoint, listing, parse};
use crate::ctl::render::table::line;
use crate::ctl::steps::StepWatch;
use crate::ctl::{Outcome, Stop, prompt};

/// How long to wait for a member to become a voter while no long step makes progress.
const VOTE_WAIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns all members with their voting roles.
pub fn rows(client: &Client) -> Outcome<Vec<Value>> {
    let body = client.any("/members").and_then(parse)?;
    Ok(body["members"].as_array().cloned().unwrap_or_default())
}

/// Returns the REST API path of a member.
pub fn path_of(name: &str) -> String {
    format!("/members/{}", utf8_percent_encode(name, NON_ALPHANUMERIC))
}

pub fn set_vote(client: &Client, name: &str, vote: bool) -> Outcome {
    let answer = client.change("PATCH", &path_of(name), Some(&json!({"vote": vote})))?;
    match answer.code {
        200 | 202 => line(answer.body.trim()),
        _ => return Err(answer.body.trim().into()),
    }
    Ok(())
}

/// Removes a permanently lost member.
pub fn remove(client: &Client, request: &RemoveMember) -> Outcome {
    let rows = rows(client)?;
    let Some(member) = rows.iter().find(|member| member["name"] == *request.name) else {
        let text = format!("{} is not a member of the cluster", request.name);
        if !request.if_exists {
            return Err(text.into());
        }
        line(&text);
        return Ok(());
    };
    let (vote, last_contact) = (&member["vote"], &member["heard_s_ago"]);
    let vote = match vote.as_str() {
        Some("left") => "member that gave up its vote",
        vote => vote.unwrap_or("member"),
    };
    let last_contact =
        last_contact.as_u64().map_or(String::from("never"), |s| format!("{s} s ago"));
    line(&format!("{} is a {vote}; last contact: {last_contact}", request.name));
    if request.dry_run && request.even_if_alive {
        return report_removable(member);
    }
    if !request.force && !request.dry_run {
        let question = match request.even_if_alive {
            true => {
                "may still be running, and the other members will no longer communicate with it"
            }
            false => {
                "must be permanently shut down and must never start again with its raft.data_dir"
            }
        };
        prompt::confirm(&format!("{} {question}. Remove it?", request.name))?;
    }
    let query = match (request.dry_run, request.even_if_alive) {
        (true, _) => "?dry_run",
        (false, true) => "?even_if_alive",
        (false, false) => "",
    };
    let answer = client.change("DELETE", &format!("{}{query}", path_of(&request.name)), None)?;
    match answer.code {
        200 | 202 => line(answer.body.trim()),
        404 if request.if_exists => line(answer.body.trim()),
        _ => return Err(answer.body.trim().into()),
    }
    if let Ok(after) = client.any("/members").and_then(parse) {
        line(after["sentence"].as_str().unwrap_or_default());
    }
    Ok(())
}

/// Reports from its row whether a member can be removed while reachable.
fn report_removable(row: &Value) -> Outcome {
    if let Some(why) = row["not_removable"].as_str() {
        return Err(why.into());
    }
    line(&format!("{} can be removed", row["name"].as_str().unwrap_or_default()));
    Ok(())
}

fn member_row(client: &Client, name: &str) -> Outcome<Value> {
    let row = rows(client)?.into_iter().find(|row| row["name"] == *name);
    row.ok_or_else(|| format!("{name} is not a member of the cluster").into())
}

fn is_voter(row: &Value) -> bool {
    row["vote"] == "voter" || row["vote"] == "witness"
}

/// Returns true if the cluster's event log records the member's removal.
fn was_removed(client: &Client, name: &str) -> bool {
    let what = format!("{name} is no longer a member");
    let events = client.any("/events").and_then(parse).unwrap_or_default();
    events.as_array().into_iter().flatten().any(|event| event["what"] == what)
}

/// Removes a lost member and waits until its replacement is a voter.
pub fn replace(client: &Client, request: &ReplaceMember) -> Outcome {
    let next = member_row(client, &request.with)?;
    if next["answers"] != true {
        return Err(format!("{} is unreachable; start it first", request.with).into());
    }
    let lost = RemoveMember {
        name: request.name.clone(),
        // An earlier run may have removed the member and exited before its replacement could vote.
        if_exists: !is_voter(&next) && was_removed(client, &request.name),
        even_if_alive: false,
        dry_run: false,
        force: request.force,
    };
    remove(client, &lost)?;
    if next["without_vote"].is_string() {
        set_vote(client, &request.with, true)?;
    }
    await_vote(client, &request.with, VOTE_WAIT)?;
    line(&format!("{} has replaced it as a voter", request.with));
    Ok(())
}

/// Polls until the member is a voter. Retries failures because daemons may be restarting.
fn await_vote(client: &Client, name: &str, timeout: Duration) -> Outcome {
    let mut steps = StepWatch::begin();
    loop {
        let observed = member_row(client, name);
        if observed.as_ref().is_ok_and(is_voter) {
            return Ok(());
        }
        if steps.idle() >= timeout {
            let why = match observed {
                Err(Stop::Error(why)) => {
                    format!("could not determine whether {name} is a voter: {why}")
                }
                _ => format!("{name} is not a voter yet; it becomes one when it has caught up"),
            };
            return Err(why.into());
        }
        steps.poll(client);
        sleep(POLL_INTERVAL);
    }
}

/// Moves the arbiter role to member `to`. The request goes to the current arbiter, because only the
/// arbiter can transfer its role.
pub fn move_arbiter(client: &Client, to: &str) -> Outcome {
    let rows = rows(client)?;
    let now = rows.iter().find(|row| row["arbiter"] == true).and_then(|row| row["name"].as_str());
    let now = now.ok_or(
        "no arbiter is known because a majority of the voters is unreachable; start the \
             members that are down",
    )?;
    let cluster = listing(client)?;
    let url = cluster.surus.members.get(now).map(|member| &member.api_url);
    let url = url.ok_or_else(|| format!("the REST address of {now} is not known"))?;
    let request = json!({"member": to});
    let answer = client.call(
        "POST",
        Endpoint::of_member(now, url),
        "/arbiter",
        Some(&request),
        ACTION_WAIT,
    )?;
    if answer.code != 200 {
        return Err(answer.body.trim().into());
    }
    line(answer.body.trim());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing;

    /// Returns a client for a cluster that has lost n2 and whose only other member is n4. n4 is a
    /// voter from poll number `votes_at` onward.
    fn cluster(votes_at: usize) -> Client {
        let mut polls = 0;
        testing::client(move |request_text| {
            if request_text.starts_with("GET /events ") {
                return Some(json!([{"what": "n2 is no longer a member"}]));
            }
            polls += usize::from(request_text.starts_with("GET /members "));
            let vote = if polls >= votes_at { "voter" } else { "learner" };
            Some(json!([{"name": "n4", "vote": vote, "answers": true}]))
        })
    }

    #[test]
    fn half_finished_replacement_resumes() {
        let request = ReplaceMember { name: "n2".into(), with: "n4".into(), force: true };
        assert_eq!(replace(&cluster(3), &request), Ok(()));
        assert!(
            replace(&cluster(0), &request).is_err(),
            "with nothing left to do, the name is treated as mistyped"
        );
    }

    #[test]
    fn wait_for_vote_survives_missing_response() {
        let mut was_silent = false;
        let restarts = testing::client(move |request_text| {
            let is_silent = !was_silent && request_text.starts_with("GET /members ");
            was_silent |= is_silent;
            (!is_silent).then(|| json!([{"name": "n4", "vote": "voter"}]))
        });
        assert_eq!(await_vote(&restarts, "n4", VOTE_WAIT), Ok(()));
        let silent = testing::client(|_| None);
        let message = format!("{:?}", await_vote(&silent, "n4", Duration::ZERO));
        assert!(
            message.contains(&format!("no response from {}", silent.endpoints()[0])),
            "{message}"
        );
    }

    #[test]
    fn dry_run_with_even_if_alive_sends_no_delete() {
        let run_with = |row: Value| {
            let client = testing::client(move |request_text| {
                request_text.starts_with("GET ").then(|| json!([row]))
            });
            let request = RemoveMember {
                name: "n2".into(),
                if_exists: false,
                even_if_alive: true,
                dry_run: true,
                force: true,
            };
            remove(&client, &request)
        };
        assert_eq!(run_with(json!({"name": "n2", "not_removable": null})), Ok(()));
        let leads = json!({"name": "n2", "not_removable": "it leads"});
        assert_eq!(run_with(leads), Err("it leads".into()));
    }

    /// Otherwise the command would succeed while the lost member kept its vote.
    #[test]
    fn replace_rejects_mistyped_name() {
        let request = ReplaceMember { name: "m2".into(), with: "n4".into(), force: true };
        let message: Outcome = Err("m2 is not a member of the cluster".into());
        assert_eq!(replace(&cluster(3), &request), message);
    }

    /// The cluster would end up with one voter fewer.
    #[test]
    fn replace_rejects_unreachable_replacement() {
        let row = |name: &str| json!({"name": name, "vote": "voter", "answers": false});
        let rows = json!([row("n2"), row("n4")]);
        let client = testing::client(move |_| Some(rows.clone()));
        let request = ReplaceMember { name: "n2".into(), with: "n4".into(), force: true };
        let message: Outcome = Err("n4 is unreachable; start it first".into());
        assert_eq!(replace(&client, &request), message);
    }
}

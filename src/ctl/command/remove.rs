//! `remove`: removes a cluster's state, one node at a time.
//!
//! Patroni deletes the DCS keys of a running cluster, and its members then recreate them. In Surus,
//! all daemons must be stopped first, and the command then operates on the state directory of the
//! local node. Patroni may be running, because this command is the last step of a return to it.
use super::list;
use crate::ctl::args::Remove;
use crate::ctl::client::{Client, configured_endpoints, decode, listing, parse};
use crate::ctl::render::row::Layout;
use crate::ctl::render::table::line;
use crate::ctl::{Outcome, Stop, prompt};
use surus_host::guard::orphans::kill_suspended_guards;
use surus_host::storage::{decommission, offline_dump};
use surus_pure::api::bodies::cluster::{Cluster, Row};
use surus_pure::api::bodies::status::Status;
use surus_pure::config::Config;

const AWARE: &str = "Yes I am aware";

pub fn remove(client: &Client, task: &Remove) -> Outcome {
    let config =
        client.config.as_ref().filter(|config| !config.raft.data_dir.as_os_str().is_empty());
    let config = config.ok_or(
        "`remove` operates on this node's state directory; specify the node's own configuration \
         file with -c",
    )?;
    let configured = configured_endpoints(config);
    if let Some(target) = client.endpoints().iter().find(|endpoint| !configured.contains(endpoint))
    {
        return Err(format!(
            "`remove` acts only on this node's state directory, not on the cluster at {target}; \
             omit -d and unset DCS_URL"
        )
        .into());
    }
    // Check every known member, not only the one given with `-d`.
    let client = &Client::of(config.clone());
    let scope = task.cluster.as_deref().unwrap_or(&config.scope);
    if scope != config.scope {
        return Err(format!(
            "{scope} is not the cluster of this node, which belongs to {}",
            config.scope
        )
        .into());
    }
    let layout = Layout { format: task.format, ..Layout::default() };
    let running = listing(client).ok().filter(|body| body.surus.quorum.is_some());
    line(&list::text(scope, &running.unwrap_or_else(|| stored_members(config)), layout));
    if let Some(endpoint) = client.listening().find(|endpoint| !is_patroni(client, endpoint)) {
        let text = format!(
            "Cluster {scope} is running: {endpoint} is responding. Stop Surus on every node first; to \
             keep PostgreSQL running, run `pause` before that"
        );
        return Err(text.into());
    }
    if !decommission::state_exists(&config.raft.data_dir)? {
        let state_dir = config.raft.data_dir.display();
        line(&format!("Nothing to remove: {state_dir} contains no state for cluster {scope}"));
        return Ok(());
    }
    if !task.force {
        confirm_removal(scope, |question| prompt::ask(question, None))?;
    }
    let data_dir = config.postgresql.as_ref().map(|own| own.data_dir.as_path());
    let aside = decommission::move_aside(&config.raft.data_dir, data_dir)?;
    if let Some(data_dir) = data_dir {
        kill_suspended_guards(data_dir);
    }
    line(&format!(
        "This node's state for cluster {scope} was moved to {}. Repeat this command on every \
         other node.",
        aside.display()
    ));
    Ok(())
}

/// Returns true if Patroni responds at this address. A listener that cannot be identified may be a
/// Surus daemon.
fn is_patroni(client: &Client, endpoint: &str) -> bool {
    let status = client.get(endpoint, "/patroni").and_then(parse).and_then(decode);
    status.is_ok_and(|status: Status| status.patroni.is_some() && status.surus.is_none())
}

/// Asks Patroni's confirmation questions. The third question, for the leader's name, is omitted
/// because it applies only to a running cluster.
fn confirm_removal(scope: &str, mut ask: impl FnMut(&str) -> Outcome<String>) -> Outcome {
    if ask("Please confirm the cluster name to remove")? != scope {
        return Err("Cluster names specified do not match".into());
    }
    let question = format!(
        "You are about to remove all information in DCS for {scope}, please type: \"{AWARE}\""
    );
    if ask(&question)? != AWARE {
        return Err(Stop::Error(format!("You did not exactly type \"{AWARE}\"")));
    }
    Ok(())
}

/// Returns the members recorded in the stopped daemon's state, in the format of `/cluster`.
fn stored_members(config: &Config) -> Cluster {
    let cluster = offline_dump::from_state_dir(config).unwrap_or_default()["cluster"].take();
    let members = cluster["members"].as_object().into_iter().flatten().map(|(_, member)| {
        let url = member["conn_url"].as_str().unwrap_or_default();
        let at =
            url.split("://").last().and_then(|rest| rest.split('/').next()).unwrap_or_default();
        let name = member["name"].as_str().unwrap_or_default().to_owned();
        Row { name, host: Some(at.into()), state: "unknown".into(), ..Row::default() }
    });
    let mut body = Cluster { members: members.collect(), ..Cluster::default() };
    body.surus.initialize =
        cluster["initialize"]["Done"]["system_identifier"].as_str().map(Into::into);
    body
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_identified_patroni_permits_removal() {
        let permits = |status: Option<Value>| {
            let client = crate::ctl::testing::client(move |_| status.clone());
            is_patroni(&client, &client.endpoints()[0])
        };
        assert!(permits(Some(json!({"patroni": {"scope": "main"}}))));
        assert!(!permits(Some(json!({"patroni": {"scope": "main"}, "surus": {}}))));
        assert!(!permits(Some(json!({}))) && !permits(None));
    }

    /// Spec: CL-4.
    #[test]
    fn confirmation_uses_patroni_prompts_and_exact_answers() {
        let outcome = |answers: &[&str]| {
            let mut answers = answers.iter();
            let mut prompts = Vec::new();
            let result = confirm_removal("batman", |question| {
                prompts.push(question.to_owned());
                answers.next().map(|answer| (*answer).to_owned()).ok_or(Stop::Aborted)
            });
            (result, prompts)
        };
        let (result, prompts) = outcome(&["batman", "Yes I am aware"]);
        assert_eq!(result, Ok(()));
        assert_eq!(
            prompts,
            [
                "Please confirm the cluster name to remove",
                "You are about to remove all information in DCS for batman, please type: \"Yes I am aware\"",
            ]
        );
        let error = |text: &str| Err(Stop::Error(text.into()));
        assert_eq!(outcome(&["robin"]).0, error("Cluster names specified do not match"));
        let mistyped = error("You did not exactly type \"Yes I am aware\"");
        assert_eq!(outcome(&["batman", "yes i am aware"]).0, mistyped);
        assert_eq!(outcome(&["batman"]).0, Err(Stop::Aborted));
    }
}

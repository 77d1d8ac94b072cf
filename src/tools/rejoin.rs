//! `surus rejoin`: turns a stopped node whose state is obsolete into a new member (CON-15). The
//! node may have been removed, excluded by a recovery, or restored from a backup.
//!
//! The PostgreSQL data is kept and is rewound if possible. The node's state is moved aside only if
//! the other members form a majority without it, because otherwise the cluster may still depend on
//! that state.
use clap::Args;
use serde_json::Value;

use crate::ctl::client::{self, Client, parse};
use crate::ctl::config_file::ConfigOption;
use crate::ctl::render::table;
use crate::ctl::{self, prompt};
use surus_host::storage::decommission;
use surus_pure::config::Config;
use surus_pure::problem::{Problem, problem};

/// Arguments of `surus rejoin`.
#[derive(Args, Debug)]
pub struct RejoinArgs {
    #[command(flatten)]
    config: ConfigOption,
    /// Confirm that the node becomes a new member, without prompting
    #[arg(long, visible_alias = "yes")]
    new_identity: bool,
}

/// Runs `surus rejoin` and returns the exit code.
pub fn run(args: &RejoinArgs) -> i32 {
    ctl::exit_code(perform(args))
}

fn perform(args: &RejoinArgs) -> ctl::Outcome {
    let config = client::load_node(&args.config.find()?)?;
    let state_dir = &config.raft.data_dir;
    if !decommission::state_exists(state_dir)? {
        let shown_dir = state_dir.display();
        table::line(&format!(
            "{shown_dir} contains no state; start the daemon and it will join the cluster."
        ));
        return Ok(());
    }
    let members = Client::of(config.clone()).any("/members").and_then(parse)?;
    if members["scope"] != *config.scope {
        return Err(format!(
            "the responding member belongs to a different cluster: {}",
            members["scope"]
        )
        .into());
    }
    check_majority_without(&members, &config.name)?;
    if !args.new_identity {
        prompt::confirm(&format!("{} will become a new member. Continue?", config.name))?;
    }
    let data_dir = config.postgresql.as_ref().map(|own| own.data_dir.as_path());
    let aside = decommission::move_aside(state_dir, data_dir)?;
    table::line(&format!("The old state was moved to {}. {}", aside.display(), next_step(&config)));
    Ok(())
}

/// Checks, from another member's `/members` response, that the cluster has a majority without this
/// node.
///
/// # Errors
/// Returns an error if the other members may need this node's state.
fn check_majority_without(members: &Value, own: &str) -> Result<(), Problem> {
    let rows = members["members"].as_array().into_iter().flatten();
    let voters: Vec<&Value> =
        rows.filter(|row| row["vote"] == "voter" || row["vote"] == "witness").collect();
    let others = voters.iter().filter(|row| row["name"] != own && row["answers"] == true);
    if others.count() * 2 > voters.len() {
        return Ok(());
    }
    Err(problem!(
        "the other members do not form a majority without {own} and may need its state; start it \
         unchanged, or see `surus recover`"
    ))
}

fn next_step(config: &Config) -> &'static str {
    let raft = &config.raft;
    match raft.token.is_some() || raft.token_file.is_some() {
        true => "Configure a new token (`surus ctl token new`), then start the daemon.",
        false => "Start the daemon. If the cluster requires a join token, configure one first.",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The state directories of a majority of the nodes are the only record of the cluster state.
    /// Spec: CON-15.
    #[test]
    fn rejoin_requires_majority_without_this_node() {
        let members = |rows: &[(&str, &str, bool)]| {
            let row = |(name, vote, answers): &(&str, &str, bool)| json!({"name": name, "vote": vote, "answers": answers});
            json!({"members": rows.iter().map(row).collect::<Vec<_>>()})
        };
        let (n2, n3) = (("n2", "voter", true), ("n3", "witness", true));
        let own = ("n1", "voter", false);
        assert_eq!(check_majority_without(&members(&[own, n2, n3]), "n1"), Ok(()));
        assert_eq!(check_majority_without(&members(&[n2]), "n1"), Ok(()), "n1 was removed");
        for rows in [&[own, n2][..], &[own, n2, ("n3", "voter", false)], &[]] {
            assert!(check_majority_without(&members(rows), "n1").is_err(), "{rows:?}");
        }
        assert!(
            check_majority_without(&members(&[("n1", "voter", true), n2]), "n1").is_err(),
            "n1 was only just stopped"
        );
    }
}

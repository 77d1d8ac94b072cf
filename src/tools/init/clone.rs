//! Plans a cluster that is restored from another cluster's backup, and is isolated from it.
use anyhow::Context;
use serde_json::json;
use surus_pure::quoting::shell_word;

use super::hosts::Host;
use super::installation::{Installation, Step};
use super::options::{InitArgs, Surroundings};
use super::repository::ORIGIN_CONF;
use super::source::{Source, mount_step};
use super::{hba, node_file};

pub fn plan(
    args: &InitArgs,
    surroundings: &Surroundings,
    source: &Source,
    hosts: Vec<Host>,
    proxies: Vec<Host>,
) -> anyhow::Result<Installation> {
    source.check_separate(&args.scope, &source.listed_hosts()?, &hosts)?;
    let repository = source.repository()?;
    let repository = repository.context("the source has no replica method that uses pgBackRest")?;
    let (data_dir, roles) = (args.own_data_dir(), source.roles());

    let mut words = vec![
        "pgbackrest".to_owned(),
        format!("--config={ORIGIN_CONF}"),
        format!("--stanza={}", repository.stanza),
    ];
    if let Some(time) = args.to_time {
        let target = time.strftime("%Y-%m-%d %H:%M:%S%.f+00");
        words.extend(["--type=time".into(), format!("--target={target}")]);
    }
    words.push("restore".into());
    let command = Vec::from_iter(words.iter().map(|word| shell_word(word))).join(" ");

    let mut shared = node_file::identity(&args.scope)?;
    shared["postgresql"] = node_file::postgresql(&data_dir, roles)?;
    shared["bootstrap"] = json!({
        "method": "pgbackrest",
        "pgbackrest": {"command": command, "keep_existing_recovery_conf": true, "no_params": true},
        "dcs": {"postgresql": {
            "use_pg_rewind": true,
            // Every job scheduler inside PostgreSQL is a preloaded library.
            "parameters": {"max_logical_replication_workers": 0, "shared_preload_libraries": ""},
            "pg_hba": hba::closed(roles, &hosts),
        }},
    });
    let open = hba::open(roles, &hosts, &args.clients, &proxies);
    let mut clone = Installation::new(&args.scope, shared, hosts, proxies);
    clone.add_server_files(&repository.for_clone(&data_dir, surroundings)?);
    clone.change = Some(json!({"postgresql": {"pg_hba": open}}));
    clone.before.extend(mount_step(&repository, "Mount the origin's repository read-only at"));
    clone.after.push(Step::ApplyChange(
        "The clone admits no client, runs no subscription and preloads no library. Mask its\n\
         data if necessary. Then admit the clients, with this command on a host of the clone:",
        args.scope.clone(),
    ));
    if args.pgbouncer {
        clone.add_poolers()?;
    }
    Ok(clone)
}

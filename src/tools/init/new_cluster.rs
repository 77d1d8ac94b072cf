//! Plans a cluster that initdb creates.
use serde_json::json;

use super::hosts::Host;
use super::installation::{Installation, Step};
use super::options::{InitArgs, Surroundings};
use super::repository::Repository;
use super::{hba, node_file, recipes};

const ROLES: hba::Roles = ["postgres", "replicator", "rewinder"];

pub fn plan(
    args: &InitArgs,
    surroundings: &Surroundings,
    hosts: Vec<Host>,
    proxies: Vec<Host>,
) -> anyhow::Result<Installation> {
    let data_dir = args.own_data_dir();
    let mut shared = node_file::identity(&args.scope)?;
    shared["postgresql"] = node_file::postgresql(&data_dir, ROLES)?;
    let rules = hba::open(ROLES, &hosts, &args.clients, &proxies);
    shared["bootstrap"] = json!({
        "initdb": [
            {"encoding": "UTF8"},
            {"locale": "C.UTF-8"},
            "data-checksums",
            {"auth-local": "peer"},
            {"auth-host": "scram-sha-256"},
        ],
        "dcs": {"postgresql": {"use_pg_rewind": true, "pg_hba": rules}},
    });
    let mut installation = Installation::new(&args.scope, shared, hosts, proxies);
    if let Some(place) = &args.backup_repo {
        let repository = Repository::at(place, &args.scope, surroundings)?;
        let (node, dynamic) = recipes::pgbackrest_settings(&args.scope)?;
        node_file::merge(&mut installation.shared, &node);
        node_file::merge(&mut installation.shared["bootstrap"]["dcs"], &dynamic);
        installation.add_server_files(&repository.for_member(&data_dir)?);
        installation.takes_backups = true;
        installation.after.push(Step::Text(
            "The primary takes the first backup when every database host has reached the\n\
             repository. Its progress is in `journalctl -u surus-first-backup`."
                .into(),
        ));
    }
    if args.pgbouncer {
        installation.add_poolers()?;
    }
    Ok(installation)
}

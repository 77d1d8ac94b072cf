//! Reads the settings of this site and of the other site from one server each, for
//! [`surus_pure::doctor::site_settings`].
use std::time::Duration;

use crate::node::standby_cluster::remote_choice::source_of;
use crate::node::{NodeContext, source};
use crate::postgres::client::bytes;
use crate::postgres::client::session::Session;
use crate::postgres::{Connection, Server};
use surus_pure::adoption::CACHE;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::remote::RemoteRelation;
use surus_pure::cluster::state::ClusterState;
use surus_pure::config::{Postgresql, StandbyCluster};
use surus_pure::doctor::site_settings::{Definition, Difference, Rule, Site, compare};
use surus_pure::problem::{Problem, ResultExt, problem};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Compares the sites if this node is the leader, and its last poll has found the other site.
/// Another finding reports a site that does not respond.
pub(crate) async fn compare_as_leader(
    context: &NodeContext,
    running: Option<&Server>,
) -> Result<Vec<Difference>, Problem> {
    let view = context.view();
    let section = context.dynamic().standby_cluster.clone().or_else(|| view.cluster.peer());
    let poll = context.seen.borrow().other_site(&context.dynamic());
    match (running.filter(|_| view.lease.held), section, poll) {
        (Some(server), Some(section), Some(poll))
            if poll.relation(view.cluster.system_identifier()) == RemoteRelation::Same =>
        {
            compare_with((&context.postgresql()?, server), &view.cluster, (&section, &poll)).await
        }
        _ => Ok(Vec::new()),
    }
}

/// Compares this node's server with the host of `section` that has answered `poll`.
pub(crate) async fn compare_with(
    (own, server): (&Postgresql, &Server),
    cluster: &ClusterState,
    (section, poll): (&StandbyCluster, &RemoteFacts),
) -> Result<Vec<Difference>, Problem> {
    let at = source_of(section, poll);
    // The poll may have found a primary that the list lacks.
    let host = at.host.split(',').next().unwrap_or_default().trim().to_owned();
    let remote = Connection { host, ..source::superuser_at(own, &at) };
    let both = async { tokio::try_join!(read(&server.connection), read(&remote)) };
    let both = tokio::time::timeout(TIMEOUT, both).await;
    let ((mut here, _), (mut there, own_address)) =
        both.map_err(|_| problem!("a server did not respond within {TIMEOUT:?}"))??;
    let members = cluster.members.values().filter_map(|member| member.host_port());
    here.hosts = members.map(|at| at.host).chain(own_address).collect();
    there.hosts.extend(section.hosts().into_iter().map(|at| at.host));
    let (primary, standby) = if cluster.standby.is_some() { (there, here) } else { (here, there) };
    let roles = [&own.superuser, &own.replication].into_iter().chain(&own.rewind);
    Ok(compare(&primary, &standby, &Vec::from_iter(roles.map(|user| user.username.as_str())))?)
}

/// Returns the site of a server, and this node's address as that server sees it.
async fn read(to: &Connection) -> Result<(Site, Option<String>), Problem> {
    let read = async {
        let session = Session::open_within(to, "Surus site comparison", TIMEOUT).await?;
        query(&session).await
    };
    read.await.context(format!("could not read the settings of {}:{}", to.host, to.port))
}

async fn query(session: &Session) -> Result<(Site, Option<String>), Problem> {
    let address = |function: &str| format!("pg_catalog.host(pg_catalog.{function}())");
    let server = [address("inet_server_addr"), address("inet_client_addr")];
    let server = [&*server[0], &*server[1], "pg_catalog.current_setting('server_version_num')"];
    let [own, client, version] = rows(session, server, "").await?.pop().unwrap_or_default();
    let files = "FROM pg_catalog.pg_file_settings WHERE name IS NOT NULL ORDER BY seqno";
    let settings = rows(session, ["name", "setting"], files).await?;
    let columns = ["pg_catalog.lower(name)", "vartype", "unit", "boot_val"];
    let definitions = rows(session, columns, "FROM pg_catalog.pg_settings").await?;
    let site = Site {
        version: version.parse().unwrap_or_default(),
        dynamic: file(session, &format!("'{CACHE}'")).await?,
        conf: file(session, "pg_catalog.current_setting('config_file')").await?.unwrap_or_default(),
        settings: settings.into_iter().map(|[name, value]| (name, value)).collect(),
        definitions: definitions
            .into_iter()
            .map(|[name, kind, unit, default]| Definition { name, kind, unit, default })
            .collect(),
        rules: rules(session).await?,
        hosts: Vec::from_iter(Some(own).filter(|it| !it.is_empty())),
    };
    Ok((site, Some(client).filter(|it| !it.is_empty())))
}

async fn rules(session: &Session) -> Result<Vec<Rule>, Problem> {
    let [databases, users, options] = ["database", "user_name", "options"]
        .map(|it| format!("pg_catalog.array_to_string({it}, ',')"));
    let columns = ["type", &databases, &users, "address", "netmask", "auth_method", &options];
    let found = rows(session, columns, "FROM pg_catalog.pg_hba_file_rules WHERE type IS NOT NULL");
    let rule = |[kind, databases, users, address, netmask, method, options]: [String; 7]| Rule {
        kind,
        databases,
        users,
        address,
        netmask,
        method,
        options,
    };
    Ok(found.await?.into_iter().map(rule).collect())
}

/// Returns the file that the SQL expression `path` names, or `None` if it does not exist.
async fn file(session: &Session, path: &str) -> Result<Option<String>, Problem> {
    let size = format!("(pg_catalog.pg_stat_file({path}, true)).size");
    let query = format!("SELECT pg_catalog.pg_read_binary_file({path}, 0, {size}, true)");
    Ok(session.value(&query).await?.as_deref().map(bytes::text))
}

/// Selects text `columns`, which may have any encoding. NULL becomes an empty string.
async fn rows<const N: usize>(
    session: &Session,
    columns: [&str; N],
    from: &str,
) -> Result<Vec<[String; N]>, Problem> {
    let found =
        session.rows(&format!("SELECT {} {from}", columns.map(bytes::of).join(", "))).await?;
    let texts = found.iter().map(|row| {
        std::array::from_fn(|column| row.get(column).map(bytes::text).unwrap_or_default())
    });
    Ok(texts.collect())
}

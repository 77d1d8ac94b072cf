//! Queries for `doctor` the faults that PostgreSQL knows but does not announce: roles that cannot
//! log in again, damaged pages, and a setting that prevents a rewind.
use crate::node::NodeContext;
use crate::postgres::Server;
use crate::postgres::client::bytes;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::replication::roles::missing_rewind_grants;
use surus_pure::config::PgUser;
use surus_pure::config::reload_diff::credentials::Account;
use surus_pure::doctor::Finding;
use surus_pure::doctor::authentication::{Role, unusable_role};
use surus_pure::doctor::failures::{damaged_pages, rewind_refused};
use surus_pure::doctor::next_start::unchecked;
use surus_pure::problem::Problem;

/// Lists the databases in which a page had a wrong checksum, in a query or in a base backup.
const DAMAGED_DATABASES: &str = "SELECT pg_catalog.string_agg(
        coalesce(datname, 'the shared catalogs'), ', ' ORDER BY datname)
    FROM pg_catalog.pg_stat_database WHERE checksum_failures > 0";

/// Queries a role's attributes. The statement is completed with the role's name.
const ROLE: &str = "SELECT rolcanlogin, rolsuper, rolreplication,
        CASE WHEN rolvaliduntil < 'infinity' THEN (EXTRACT(epoch FROM
            GREATEST(rolvaliduntil, 'epoch')) - EXTRACT(epoch FROM pg_catalog.now()))::bigint END
    FROM pg_catalog.pg_roles WHERE rolname =";

/// Returns the findings of the server, if it is running.
pub(super) async fn findings(context: &NodeContext, running: Option<&Server>) -> Vec<Finding> {
    let Some(server) = running.filter(|_| !context.is_bootstrapping()) else { return Vec::new() };
    let found = query(context, server).await;
    found.unwrap_or_else(|problem| vec![unchecked("the roles and the checksums", problem)])
}

async fn query(context: &NodeContext, server: &Server) -> Result<Vec<Finding>, Problem> {
    let session = server.session("Surus doctor").await?;
    let mut found = of_roles(context, &session).await?;
    let damaged = bytes::value(&session, DAMAGED_DATABASES).await?;
    found.extend(damaged.map(|names| damaged_pages(&context.config(), &names)));
    if context.view().lease.held && context.settings().use_pg_rewind == Some(true) {
        let setting = session.value("SHOW full_page_writes").await?;
        found.extend((setting.as_deref() == Some("off")).then(rewind_refused));
    }
    Ok(found)
}

/// Checks the roles on the leader only, because all members have the same roles.
async fn of_roles(context: &NodeContext, session: &Session) -> Result<Vec<Finding>, Problem> {
    if !context.view().lease.held {
        return Ok(Vec::new());
    }
    let own = context.asked.credentials.borrow().as_in_file(&context.postgresql()?);
    let mut found = Vec::new();
    for account in Account::ALL {
        let Some(user) = account.get(&own) else { continue };
        let grants = match account {
            Account::Rewind => missing_rewind_grants(session, &user.username).await?,
            _ => Vec::new(),
        };
        let role = role(session, user).await?;
        found.extend(unusable_role(account, user, role, (&own.database, &grants)));
    }
    Ok(found)
}

async fn role(session: &Session, user: &PgUser) -> Result<Option<Role>, Problem> {
    let rows = session.rows(&format!("{ROLE} {}", literal(&user.username))).await?;
    Ok(rows.first().map(|row| {
        let [can_log_in, is_superuser, can_replicate] =
            [0_usize, 1, 2].map(|column| row.get(column) == Some("t"));
        let valid_s = row.get(3).and_then(|text| text.parse().ok());
        Role { can_log_in, is_superuser, can_replicate, valid_s }
    }))
}

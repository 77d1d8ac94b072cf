//! Creates the roles of `postgresql.authentication` in a new cluster.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::postgres::replication::roles::{Role, RoleKind};
use surus_pure::config::PgUser;
use surus_pure::operation::Report;
use surus_pure::postgres::connection_security::requires_channel_binding;
use surus_pure::postgres::hba::login::requires_scram;
use surus_pure::postgres::state;
use surus_pure::problem::Problem;

fn role(user: &PgUser, kind: RoleKind) -> Role {
    Role { name: user.username.clone(), password: user.password.clone(), kind }
}

/// Returns the names of the roles that could not log in if their passwords were MD5 hashes.
pub(super) fn needing_scram(context: &NodeContext) -> Result<Vec<String>, Problem> {
    let (own, server) = (context.postgresql()?, context.server()?);
    let settings = context.settings().in_role(state::Role::Primary);
    let named = settings.parameter("hba_file").and_then(|file| file.as_str());
    let rules = match (named, &settings.pg_hba) {
        (Some(file), _) => server.files().read(&server.data_dir.join(file))?,
        (None, Some(rules)) => Some(rules.join("\n")),
        (None, None) => server.files().read(&server.config_dir().join("pg_hba.conf"))?,
    };
    let rules = rules.unwrap_or_default();
    let users = [&own.superuser, &own.replication].into_iter().chain(&own.rewind);
    let needs_scram = |user: &&PgUser| {
        requires_scram(&rules, &user.username) || requires_channel_binding(&user.options)
    };
    Ok(users.filter(needs_scram).map(|user| user.username.clone()).collect())
}

/// Sets the superuser's password from the configuration file. Precondition: recovery has finished.
/// Does nothing if the file has no user name or no password.
pub async fn create_superuser(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let own = context.postgresql()?;
    if own.superuser.username.is_empty() || own.superuser.password.is_none() {
        return Ok(Report::Done);
    }
    let (roles, scram) = ([role(&own.superuser, RoleKind::Superuser)], needing_scram(context)?);
    context.server()?.under_trusting_hba().create_roles(&roles, &scram).await?;
    Ok(Report::Done)
}

/// Creates or alters the replication and rewind roles, unless they have the superuser's name. Also
/// sets the superuser's password again, because initdb knows neither the server's
/// `password_encryption` nor its `scram_iterations`. Precondition: PostgreSQL accepts writes.
pub async fn create_roles(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let Some(own) = &context.config().postgresql else { return Ok(Report::Done) };
    let mut roles = vec![role(&own.replication, RoleKind::Replication)];
    roles.extend(own.rewind.iter().map(|user| role(user, RoleKind::Rewind)));
    roles.retain(|role| role.name != own.superuser.username);
    if !own.superuser.username.is_empty() && own.superuser.password.is_some() {
        roles.push(role(&own.superuser, RoleKind::Superuser));
    }
    context.server()?.create_roles(&roles, &needing_scram(context)?).await?;
    Ok(Report::Done)
}

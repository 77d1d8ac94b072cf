//! Checks for `doctor` the credentials that the configuration file has, but no session is using.
use crate::node::{NodeContext, logins, source};
use surus_pure::backoff::Backoff;
use surus_pure::config::Postgresql;
use surus_pure::config::reload_diff::credentials::{Account, Rotation, Verdict};
use surus_pure::doctor::Finding;
use surus_pure::doctor::authentication::{previous_credentials, rewind_login_refused};

pub(super) async fn findings(context: &NodeContext) -> Vec<Finding> {
    let Ok(own) = context.postgresql() else { return Vec::new() };
    let pending = context.asked.credentials.borrow().pending.clone();
    let kept = |account| {
        let (own, rotation) = (&own, pending.iter().find(|it| it.account == account));
        async move { kept_previous(context, own, rotation?).await }
    };
    let found = tokio::join!(
        kept(Account::Superuser),
        kept(Account::Replication),
        kept(Account::Rewind),
        rewind_login(context, &own)
    );
    [found.0, found.1, found.2, found.3].into_iter().flatten().collect()
}

/// Reports why the new credentials of `rotation` are not in use.
async fn kept_previous(
    context: &NodeContext,
    own: &Postgresql,
    rotation: &Rotation,
) -> Option<Finding> {
    let Verdict::Previous(index) = rotation.verdict else { return None };
    let (account, places) = (rotation.account, logins::places(context, own, rotation.account));
    let new = account.with(own, rotation.new.as_ref());
    match logins::test(context, &new, account, places.get(index).or(places.first())?).await {
        Ok(()) => {
            // The operator has changed the role, so the switch need not wait for its delay.
            context.asked.credentials.borrow_mut().backoff = Backoff::default();
            None
        }
        Err(problem) => {
            let user = account.get(&new).unwrap_or(&new.superuser);
            Some(previous_credentials(account, user, &problem))
        }
    }
}

/// Logs in to the member from which this replica streams, as pg_rewind would after a failover.
async fn rewind_login(context: &NodeContext, own: &Postgresql) -> Option<Finding> {
    let user = own.rewind.as_ref().filter(|_| context.settings().use_pg_rewind == Some(true))?;
    let state = context.seen.borrow().server.sql.as_ref()?.replication_state.clone();
    let upstream = context.flows.borrow().upstream_in_use().flatten();
    let upstream =
        upstream.filter(|it| !it.is_remote() && state.as_deref() == Some("streaming"))?;
    let refusal = source::rewind_session(own, &upstream).await.err()?;
    (!refusal.is_transient()).then(|| rewind_login_refused(user, &upstream.member, &refusal.into()))
}

//! Keeps the previous credentials of a PostgreSQL account after a reload, until the new ones work.
use std::rc::Rc;
use std::time::Duration;

use super::{announce, reconnect, store_config};
use crate::node::task::detach;
use crate::node::{NodeContext, config_files, logins};
use crate::os::clock;
use surus_pure::backoff::Limits;
use surus_pure::config::reload_diff::Change;
use surus_pure::config::reload_diff::credentials::{
    Rotation, Rotations, Verdict, with_credentials,
};
use surus_pure::config::{Config, Postgresql};
use surus_pure::problem::Problem;

/// The interval at which kept credentials are tested. They stop working when the role is changed.
const INTERVAL: Duration = Duration::from_secs(2);
/// The delays between the tests of credentials that have not worked.
const DELAYS: Limits = Limits::up_to_a_minute(2000);

/// Replaces the credentials in `new` with those in use where only the latter work.
pub(super) async fn choose(context: &Rc<NodeContext>, new: &mut Config, changed: &mut Change) {
    let (Some(file), Ok(mut in_use), Ok(server)) =
        (&mut new.postgresql, context.postgresql(), context.server())
    else {
        return;
    };
    // The roles of a new cluster get the passwords of the file.
    if context.view().cluster.system_identifier().is_none() {
        return;
    }
    // The superuser's password may be only in the home directory of PostgreSQL's OS user.
    if in_use.superuser == file.superuser
        && file.superuser.password.is_none()
        && logins::local_login(&server, file).password != server.connection.password
    {
        in_use.superuser.password.clone_from(&server.connection.password);
    }
    let mut rotations = context.asked.credentials.borrow().after_reload(&in_use, file);
    let mut chosen = with_credentials(&in_use, file);
    compare(context, &mut chosen, &mut rotations).await;
    *file = with_credentials(file, &chosen);
    for rotation in rotations.pending.iter().filter(|it| it.keeps_previous()) {
        changed.await_role(rotation.account.key());
    }
    let is_pending = !rotations.pending.is_empty();
    context.asked.credentials.replace(rotations);
    if is_pending && !context.asked.watches_credentials.replace(true) {
        detach(watch(context.clone()));
    }
}

/// Tests all pending changes, and puts the credentials to use into `own`.
async fn compare(context: &NodeContext, own: &mut Postgresql, rotations: &mut Rotations) {
    for rotation in &mut rotations.pending {
        let (key, was_kept) = (rotation.account.key(), rotation.keeps_previous());
        logins::compare(context, own, rotation).await;
        *own = rotation.apply(own);
        match (was_kept, rotation.keeps_previous()) {
            (false, true) => tracing::warn!(
                "keeping the previous credentials of {key} until the new ones work; run `surus \
                 doctor`"
            ),
            (true, false) => tracing::info!("the new credentials of {key} are now in use"),
            _ => {}
        }
    }
    rotations.pending.retain(|it| it.verdict != Verdict::Settled);
    rotations.backoff.record_failure(clock::now(), DELAYS, 0);
}

/// Repeats the tests until every change is settled. This work is right in every role.
async fn watch(context: Rc<NodeContext>) {
    while !context.is_over.get() && !context.asked.credentials.borrow().pending.is_empty() {
        tokio::time::sleep(INTERVAL).await;
        let _lock = context.asked.reloading.lock().await;
        if let Err(problem) = review(&context).await {
            tracing::warn!("could not apply the credentials to PostgreSQL: {problem}");
        }
    }
    context.asked.watches_credentials.set(false);
}

async fn review(context: &Rc<NodeContext>) -> Result<(), Problem> {
    let (mut own, conditions) = (context.postgresql()?, context.backoff_conditions());
    let is_denied = context.seen.borrow().server.sql_failure.as_ref().is_some_and(|it| it.denied);
    let is_due = context.asked.credentials.borrow_mut().backoff.is_due(clock::now(), conditions);
    let mut rotations = context.asked.credentials.borrow().clone();
    if !is_due && !is_denied && still_work(context, &own, &rotations.pending).await {
        return Ok(());
    }
    let before = own.clone();
    compare(context, &mut own, &mut rotations).await;
    context.asked.credentials.replace(rotations);
    if own == before {
        return Ok(());
    }
    let config = context.config();
    let postgresql = config.postgresql.as_ref().map(|it| with_credentials(it, &own));
    store_config(context, Config { postgresql, ..Config::clone(&config) });
    reconnect(context);
    let applied = config_files::apply_configuration(context, false).await;
    announce(context);
    applied
}

/// Returns false if credentials that are kept have stopped working.
async fn still_work(context: &NodeContext, own: &Postgresql, pending: &[Rotation]) -> bool {
    for rotation in pending {
        let Verdict::Previous(index) = rotation.verdict else { continue };
        let places = logins::places(context, own, rotation.account);
        let Some(place) = places.get(index).or(places.first()) else { continue };
        if logins::test(context, own, rotation.account, place).await.is_err() {
            return false;
        }
    }
    true
}

//! Consumers of logical decoding that a switchover would cut off: the next leader lacks their slots, and they would have
//! to begin anew.
use crate::cluster::slots::logical::wanted;
use crate::cluster::state::FailoverRequest;
use crate::patroni::Answer;
use crate::patroni::snapshot::{Snapshot, answering};

use super::verdicts;

/// Fails where that would happen at each member that may lead, or at the one that is named. Of the slots those count
/// that the leader has: a consumer of any other one has nothing to lose.
pub fn go_on(snapshot: &Snapshot, request: &FailoverRequest) -> Result<(), Answer> {
    let leads = snapshot.view.cluster.lease.as_ref().map(|lease| lease.holder);
    let leader = leads.and_then(|id| snapshot.heard(id)).and_then(|heard| answering(&heard.facts));
    let is_there = |name: &str| {
        leader.is_some_and(|sql| sql.slots.iter().any(|slot| slot.name == name && !slot.physical))
    };
    let slots = wanted(snapshot.dynamic).iter().filter(|(name, _)| is_there(name)).count();
    let is_meant = |name: &str| request.candidate.as_deref().is_none_or(|named| named == name);
    let lacks = |name: &str| {
        let heard = snapshot.heard(snapshot.id_of(name)?)?;
        Some((slots.saturating_sub(heard.facts.logical_slots_ready), name.to_owned()))
    };
    let next = verdicts(snapshot, request).into_iter().filter(|(_, verdict)| verdict.is_ok());
    let best = next.filter(|(name, _)| is_meant(name)).filter_map(|(name, _)| lacks(name)).min();
    match best {
        Some((number, name)) if number > 0 => {
            let text = format!(
                "consumers of {number} logical slots would have to begin anew at {name}: wait until it has copies that are \
                 ready, or send \"force\": true (--force)"
            );
            Err(Answer::new(412, text))
        }
        _ => Ok(()),
    }
}

//! Rejects a switchover that would disconnect logical decoding consumers permanently. If the next
//! leader lacks their slots, the consumers have to resynchronize from scratch.
use crate::api::Answer;
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::slots::logical::lost_on;
use crate::cluster::state::FailoverRequest;

use super::verdicts;

/// Returns an error if the named candidate, or every eligible member if none is named, lacks a
/// ready copy of a logical slot. Only slots that exist on the leader are considered, because the
/// consumer of any other slot has nothing to lose.
pub fn check_slots_ready(snapshot: &Snapshot, request: &FailoverRequest) -> Result<(), Answer> {
    let holder = snapshot.view.cluster.lease.as_ref().map(|lease| lease.holder);
    let leader =
        holder.and_then(|id| snapshot.heard(id)).and_then(|report| valid_sql_facts(&report.facts));
    let Some(leader) = leader else { return Ok(()) };
    let is_candidate = |name: &str| request.candidate.as_deref().is_none_or(|named| named == name);
    let missing_slots = |name: &str| {
        let report = snapshot.heard(snapshot.id_of(name)?)?;
        let lost = lost_on(&report.facts, leader, snapshot.dynamic);
        Some((lost.len(), name.to_owned(), lost.join(", ")))
    };
    let next = verdicts(snapshot, request).into_iter().filter(|(_, verdict)| verdict.is_ok());
    let best = next
        .filter(|(name, _)| is_candidate(name))
        .filter_map(|(name, _)| missing_slots(name))
        .min();
    match best {
        Some((number, name, slots)) if number > 0 => {
            let text = format!(
                "consumers of {number} logical slot(s) would have to resynchronize from scratch on \
                 {name}, which has no usable copy of {slots}; `surus doctor` shows why; to accept \
                 the loss, send \"force\": true (--force)"
            );
            Err(Answer::new(412, text))
        }
        _ => Ok(()),
    }
}

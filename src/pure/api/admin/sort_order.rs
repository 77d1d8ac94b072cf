//! Validates the requests that concern the sort order: the promotion of a member whose order
//! differs, and `POST /record-sort-order`.
use crate::api::Answer;
use crate::api::snapshot::Snapshot;
use crate::cluster::sort_order::{difference, promotion_warning};
use crate::cluster::state::FailoverRequest;
use crate::cluster::state::command::Command;

/// Refuses a candidate whose order differs, unless the operator has confirmed it with `force`. A
/// scheduled switchover never has that confirmation, because the order may change until it is due.
pub(super) fn check_candidate(
    snapshot: &Snapshot,
    request: &FailoverRequest,
    force: bool,
) -> Result<(), Answer> {
    let id = request.candidate.as_deref().and_then(|name| snapshot.id_of(name));
    let Some(facts) = id.and_then(|id| snapshot.heard(id)).map(|it| &*it.facts) else {
        return Ok(());
    };
    let (name, collations) = (&facts.name, snapshot.view.cluster.differing_collations(facts));
    let listed = collations.join(", ");
    let text = match () {
        () if collations.is_empty() => return Ok(()),
        () if request.scheduled_at.is_some() => {
            format!("{name} {}; a switchover to it cannot be scheduled", difference(&listed))
        }
        () if force => return Ok(()),
        () => format!(
            "{}; confirm that in `surus ctl`, or send \"force\": true",
            promotion_warning(name, &listed)
        ),
    };
    Err(Answer::new(412, text))
}

/// Returns the entry that records the leader's order, and the response once it has been applied.
///
/// # Errors
/// Returns the response if there is no entry to propose. Its status is 200 if none is needed.
pub fn record(snapshot: &Snapshot) -> Result<(Command, String), Answer> {
    let cluster = &snapshot.view.cluster;
    let Some(leader) = snapshot.leader_facts() else {
        return Err(Answer::new(503, "the cluster has no leader; run `surus ctl why`"));
    };
    if cluster.safe_defaults.is_none() {
        let text = "the sort order is recorded once every member runs surus 0.11.0";
        return Err(Answer::new(409, text));
    }
    let (name, report) = (&leader.name, leader.sort_order.as_deref());
    let mut recorded = cluster.sort_order.iter().flat_map(|it| it.collations.keys());
    let is_unknown = |it: &&String| {
        !report.is_some_and(|report| report.own.contains_key(*it) || report.unused.contains(*it))
    };
    let unknown = recorded.find(is_unknown).map(|collation| {
        format!("{name} has not measured its order of {collation}; see its log, and try again")
    });
    let differing = cluster.differing_collations(leader).join(", ");
    match (cluster.sort_order_after_reindex(leader), unknown) {
        (Some(command), unknown) if !differing.is_empty() => {
            let rest = unknown.map(|text| format!("; {text}")).unwrap_or_default();
            Ok((command, format!("recorded the sort order of {name}: {differing}{rest}")))
        }
        _ if !differing.is_empty() => {
            let text = "a standby cluster has the sort order of the other site's primary; upgrade \
                        that site, or use its operating system here";
            Err(Answer::new(409, text))
        }
        (_, Some(text)) => Err(Answer::new(503, text)),
        _ => Err(Answer::new(200, format!("the sort order of {name} is already recorded"))),
    }
}

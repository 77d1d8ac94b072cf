//! Identifies the entries for which a trial fails.
//!
//! PostgreSQL lists all unknown parameters in one run. Any other rejected entry is identified by
//! bisection, and the binary's message is only shown to the operator.
use super::trial::{Step, Trial};
use super::{Refusal, Scope};
use surus_pure::postgres::guc::entries::Entry;
use surus_pure::problem::{Problem, problem};

/// The number of bisections after which a check ends, because each one runs the binary many times.
/// A check of [`Scope::Stored`] continues, because it must find every entry to omit.
pub(super) const CULPRITS_MAX: usize = 20;

/// The results of the searches of one check.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    pub refusals: Vec<Refusal>,
    /// Whether some entries were not tried.
    pub is_unfinished: bool,
    /// The number of refusals that needed a bisection.
    bisected: usize,
}

/// Adds the settings that the binary cannot read to `found`, and returns the accepted ones.
pub(super) async fn read(
    trial: &Trial<'_>,
    mut settings: Vec<Entry>,
    found: &mut Found,
) -> Result<Vec<Entry>, Problem> {
    if settings.is_empty() || found.is_unfinished {
        return Ok(Vec::new());
    }
    let Some(unknown) = trial.unknown_parameters(&settings).await? else { return Ok(settings) };
    settings.retain(|entry| {
        let refusal =
            |reason: &String| Refusal { entry: entry.clone(), reason: reason.clone(), kept: None };
        found.refusals.extend(unknown.get(&entry.name).map(refusal));
        !unknown.contains_key(&entry.name)
    });
    let searched = search(trial, Step::Read, Vec::new(), settings, found).await?;
    searched.map_err(|reason| problem!("postgres fails even with an empty configuration: {reason}"))
}

/// Adds to `found` each of the `suspects` that PostgreSQL rejects in combination with the accepted
/// entries, and returns the accepted entries. The inner error is the reason why PostgreSQL already
/// rejects `accepted` by itself, in which case no suspect is at fault.
pub(super) async fn search(
    trial: &Trial<'_>,
    step: Step,
    mut accepted: Vec<Entry>,
    mut suspects: Vec<Entry>,
    found: &mut Found,
) -> Result<Result<Vec<Entry>, String>, Problem> {
    if found.is_unfinished {
        return Ok(Ok(accepted));
    }
    let mut culprits = Vec::new();
    while !suspects.is_empty() && trial.run(step, &accepted, &suspects).await?.is_some() {
        if trial.scope != Scope::Stored && found.bisected + culprits.len() >= CULPRITS_MAX {
            found.is_unfinished = true;
            suspects.clear();
            break;
        }
        if culprits.is_empty()
            && let Some(reason) = trial.run(step, &accepted, &[]).await?
        {
            return Ok(Err(reason));
        }
        // Invariant: the first `good` suspects are accepted, and the first `bad` are rejected.
        let (mut good, mut bad) = (0, suspects.len());
        while bad - good > 1 {
            // Generated entries tend to be invalid in a row.
            let tries_next = good == 0 && culprits.len() > 1;
            let middle = if tries_next { 1 } else { good.midpoint(bad) };
            match trial.run(step, &accepted, &suspects[..middle]).await? {
                None => good = middle,
                Some(_) => bad = middle,
            }
        }
        accepted.extend(suspects.drain(..good));
        culprits.push(suspects.remove(0));
    }
    accepted.extend(suspects);
    // A culprit may only have needed a later entry, or a run may have failed for another reason.
    for entry in culprits {
        match trial.run(step, &accepted, std::slice::from_ref(&entry)).await? {
            None => accepted.push(entry),
            Some(reason) => {
                found.refusals.push(Refusal { entry, reason, kept: None });
                found.bisected += 1;
            }
        }
    }
    Ok(Ok(accepted))
}

//! Adds the options of `surus ctl restore` that help to the errors of a restore. The errors of a
//! bootstrap stay unchanged, because its method is chosen in the configuration file.
use surus_pure::cluster::cutover::timeline_choice::{other_histories, remedies_for_method};
use surus_pure::problem::{Problem, problem};

use crate::node::NodeContext;

/// Extends the reason why a backup cannot reach the target. `why` must not quote a command's
/// output, because the text after it may be removed.
pub(crate) fn with_options(context: &NodeContext, why: Problem) -> Problem {
    let Some((job, _)) = context.restore() else { return why };
    let others = other_histories(&context.view().cluster, &job);
    let others = others.map(|text| format!("; {text}")).unwrap_or_default();
    problem!("{why}; --backup selects the backup{others}")
}

/// Extends the error of a restore's method.
pub(crate) fn explain_failed_method(context: &NodeContext, why: Problem) -> Problem {
    match context.restore().and_then(|(job, _)| remedies_for_method(&context.view().cluster, &job))
    {
        Some(remedies) => problem!("could not restore a backup ({remedies}): {why}"),
        None => why,
    }
}

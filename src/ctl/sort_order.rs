//! `record-sort-order`, and the confirmation before the promotion of a member whose order differs.
use super::args;
use super::client::Client;
use super::render::table::line;
use super::{Outcome, Stop, prompt, select};
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::cluster::sort_order::promotion_warning;

pub(super) fn record(client: &Client, task: &args::Cluster) -> Outcome {
    select::cluster(client, task.cluster.as_deref())?;
    let answer = client.change("POST", "/record-sort-order", None)?;
    let text = answer.body.trim();
    if answer.code != 200 {
        return Err(Stop::Error(format!("could not record the sort order: {text}")));
    }
    line(text);
    Ok(())
}

/// Warns if `member` sorts text differently, and asks for a confirmation unless it is `forced`.
/// Returns the warning.
pub(super) fn confirm(
    body: &Cluster,
    member: Option<&str>,
    forced: bool,
) -> Outcome<Option<String>> {
    let details = member.and_then(|name| body.surus.members.get_key_value(name));
    let Some((name, details)) = details.filter(|(_, it)| !it.differing_collations.is_empty())
    else {
        return Ok(None);
    };
    let warning = promotion_warning(name, &details.differing_collations.join(", "));
    line(&format!("warning: {warning}"));
    if !forced {
        let question = format!("Do you want to promote {name} anyway?");
        prompt::confirm_or_fail(&question, "Aborting the promotion")?;
    }
    Ok(Some(warning))
}

//! Fetches the output of failed commands, which a member shows only to a client with a login.
//!
//! Ordinary reads carry no password. The request with the login is sent only after such a read has
//! reported a failure. If that request fails too, the first response is used.
use serde_json::Value;
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::api::bodies::cutover::Progress;
use surus_pure::api::format::strip_output::OUTPUT_MARKERS;

use crate::ctl::client::{Client, Endpoint, decode, parse};
use crate::ctl::render::footer::footers;

fn reports_failure(text: &str) -> bool {
    OUTPUT_MARKERS.iter().any(|marker| text.contains(marker))
}

fn complete_cluster(client: &Client) -> Option<Cluster> {
    let body = client.any("/why/cluster").and_then(parse).ok()?;
    decode(body).ok()
}

/// Adds the output to the failures that `surus ctl list` shows.
pub(crate) fn for_listing(client: &Client, cluster: Cluster) -> Cluster {
    let is_needed = footers(&cluster).iter().any(|line| reports_failure(line));
    match is_needed.then(|| complete_cluster(client)).flatten() {
        Some(complete) => Cluster { scope: cluster.scope, ..complete },
        None => cluster,
    }
}

/// Adds the output to the problem of a restore or major upgrade, and the findings of a restore.
pub(crate) fn for_cutover(client: &Client, progress: &Progress) -> Progress {
    let known = progress.problem.as_deref().filter(|text| reports_failure(text));
    let complete = known.and_then(|known| {
        let problem = complete_cluster(client)?.surus.cutover?.problem;
        problem.filter(|problem| problem.starts_with(known))
    });
    let hidden = || {
        let complete = progress.has_findings.then(|| complete_cluster(client)?.surus.cutover)?;
        complete.filter(|it| it.id == progress.id)?.findings
    };
    Progress {
        problem: complete.or_else(|| progress.problem.clone()),
        findings: progress.findings.clone().or_else(hidden),
        ..progress.clone()
    }
}

/// Adds the output to the body of `/replica-build` from this member.
pub(crate) fn for_build(client: &Client, member: impl Into<Endpoint>, build: Value) -> Value {
    if !["build", "failures"].iter().any(|key| reports_failure(&build[*key].to_string())) {
        return build;
    }
    let complete = client.get(member, "/why/replica-build").and_then(parse).ok();
    complete.filter(|body| body.get("machine").is_some()).unwrap_or(build)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::ctl::testing::{self, typed};

    const STRIPPED: &str = "get ended with exit code 3";

    fn body(problem: &str) -> Value {
        let failure = json!({"node": "a", "reason": problem, "attempts": 1, "at": ""});
        let surus = json!({"cutover": {"problem": problem}, "initialize_failure": failure});
        json!({"members": [], "surus": surus, "build": {"problem": problem}, "machine": null})
    }

    /// Returns the problems that the three commands show if `/why` responds with `answer`.
    fn shown(answer: Value) -> [String; 3] {
        let client = testing::client(move |request| {
            Some(if request.starts_with("GET /why/") { answer.clone() } else { body(STRIPPED) })
        });
        let cluster: Cluster = typed(&body(STRIPPED));
        let cutover = for_cutover(&client, cluster.surus.cutover.as_ref().expect("a cutover"));
        let failure = for_listing(&client, cluster).surus.initialize_failure;
        let build = for_build(&client, &client.endpoints()[0], body(STRIPPED));
        let build = build["build"]["problem"].as_str().expect("a problem").to_owned();
        [cutover.problem.expect("a problem"), failure.expect("a failure").reason, build]
    }

    #[test]
    fn output_is_added_if_member_provides_it() {
        let whole = format!("{STRIPPED}: no backup");
        assert_eq!(shown(body(&whole)), [whole.as_str(); 3]);
        assert_eq!(shown(json!("not a cluster")), [STRIPPED; 3]);
    }
}

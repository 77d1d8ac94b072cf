//! Findings about the members' PgBouncers, derived from the facts that the members report.
use super::{Finding, critical, warning};
use crate::api::snapshot::Snapshot;
use crate::cluster::pooler::Health;

pub fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let mut found = Vec::new();
    for (id, member) in &snapshot.view.cluster.members {
        let pooler = snapshot.heard(*id).and_then(|heard| heard.facts.pooler.as_ref());
        let own = pooler.map(|pooler| of_health(&pooler.health)).unwrap_or_default();
        found.extend(own.into_iter().map(|finding| finding.of(&member.name)));
    }
    found
}

fn of_health(health: &Health) -> Vec<Finding> {
    let failed = health.problem.as_ref().map(|problem| {
        let remedy = "check that PgBouncer is running, that its admin_users lists the user of \
                      pgbouncer.admin, and that Surus may write to the directory of pgbouncer.file";
        critical("pooler_failed", problem, remedy)
    });
    let paused = health.paused.then(|| {
        let text = "PgBouncer is paused or cannot reach the leader, so its clients wait";
        let remedy = "run RESUME or RESUME DATABASE in its admin console, or see its log";
        critical("pooler_paused", text, remedy)
    });
    let misdirected = health.misdirected.as_ref().map(|name| {
        let text =
            format!("PgBouncer's database {name} is missing or does not point at the leader");
        let remedy = "end pgbouncer.ini with a %include of pgbouncer.file, then run `surus ctl \
                      reload`; PgBouncer's log shows any error in that file";
        critical("pooler_misdirected", text, remedy)
    });
    let sessions = health.session_mode.then(|| {
        let text = "PgBouncer uses session pooling, so a switchover waits for clients to \
                    disconnect and then interrupts those that remain";
        warning("pooler_session_mode", text, "set pool_mode = transaction in pgbouncer.ini")
    });
    let retry = health.slow_retry.then(|| {
        let text = "after one failed login to the leader, PgBouncer rejects clients for more than \
                    a second";
        warning("pooler_login_retry", text, "set server_login_retry = 1 in pgbouncer.ini")
    });
    [failed, paused, misdirected, sessions, retry].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: POO-8.
    #[test]
    fn each_pooler_fault_has_a_finding() {
        assert!(of_health(&Health::default()).is_empty());
        let health = Health {
            problem: Some("could not connect".into()),
            paused: true,
            misdirected: Some("app".into()),
            session_mode: true,
            slow_retry: true,
        };
        let ids: Vec<String> = of_health(&health).into_iter().map(|finding| finding.id).collect();
        let expected = ["failed", "paused", "misdirected", "session_mode", "login_retry"];
        assert_eq!(ids, expected.map(|id| format!("pooler_{id}")));
    }
}

//! Changes the credentials of PostgreSQL's roles, and follows the advice of `surus doctor`.
use std::fs;

use serde_json::json;
use surus_pure::doctor::Finding;

use super::doctor::try_doctor;
use crate::harness::cluster::{Cluster, Spec, wait_until};

/// Replaces the rules of the harness, which trust the loopback address.
fn with_passwords(spec: Spec) -> Spec {
    let rules = ["host replication all all scram-sha-256", "host all all all scram-sha-256"];
    Spec { file: json!({"postgresql": {"pg_hba": rules}}), ..spec }
}

fn findings(cluster: &Cluster, k: usize, id: &str) -> Vec<Finding> {
    let mut found = try_doctor(cluster, k).expect("a member responds");
    found.retain(|it| it.id == id);
    found
}

fn reload_with(cluster: &Cluster, authentication: &serde_json::Value) -> String {
    for k in cluster.numbers() {
        cluster.edit(k, &json!({"postgresql": {"authentication": authentication}}));
    }
    let (code, output) = cluster.ctl(0, &["reload", "--force"]);
    assert_eq!(code, 0, "{output}");
    output
}

#[test]
fn previous_passwords_are_kept_until_the_roles_have_the_new_ones() {
    let Some(mut cluster) = Cluster::start_all(with_passwords(Spec::default())) else { return };
    let (old, new) = (cluster.leader(), json!({"password": "renewed-password"}));
    let output = reload_with(&cluster, &json!({"superuser": new, "replication": new}));
    assert_eq!(output.matches("postgresql.authentication.superuser").count(), 3, "{output}");
    let kept = findings(&cluster, old, "previous_credentials");
    assert_eq!(kept.len(), 6, "{kept:?}");
    assert!(!format!("{kept:?}").contains("renewed-password"));

    cluster.nodes[old].kill();
    let leader = cluster.wait_writable(60);
    cluster.nodes[leader].column("ALTER ROLE replicator PASSWORD 'renewed-password'").expect("set");
    let replica = cluster.others(leader).into_iter().find(|k| *k != old).expect("a third node");
    wait_until("the passfile has the new password", 30, || {
        let text = fs::read_to_string(cluster.nodes[replica].dir.join("pgpass"));
        text.is_ok_and(|text| text.contains("replicator:renewed-password"))
    });
    let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_replication";
    cluster.nodes[leader].column(disconnect).expect("accepted");
    wait_until("the replica streams", 30, || cluster.streaming_from(leader).contains(&replica));
    cluster.skip_final_check();
}

#[test]
fn printed_statements_create_a_working_rewind_role() {
    let spec = Spec { nodes: 2, use_pg_rewind: true, ..Spec::steady() };
    let Some(cluster) = Cluster::start_all(with_passwords(spec)) else { return };
    let primary = cluster.leader();
    reload_with(&cluster, &json!({"rewind": {"username": "Re wind", "password": "new-password"}}));
    let run = |verb: &str| {
        let found = findings(&cluster, primary, "unusable_role");
        let statement = found[0].remedy.split('`').find(|it| it.starts_with(verb)).expect(verb);
        cluster.nodes[primary].column(statement).expect(statement);
    };
    run("CREATE ROLE");
    cluster.nodes[primary].column("ALTER ROLE \"Re wind\" PASSWORD 'new-password'").expect("set");
    assert_eq!(findings(&cluster, primary, "unusable_role"), []);
    wait_until("no finding remains", 30, || {
        ["unusable_role", "previous_credentials"]
            .iter()
            .all(|id| findings(&cluster, primary, id).is_empty())
    });
    for node in &cluster.nodes {
        wait_until("the switch", 30, || node.log_count("rewind are now in use") == 1);
    }
    let revoke = "REVOKE ALL ON FUNCTION pg_read_binary_file(text) FROM \"Re wind\"";
    cluster.nodes[primary].column(revoke).expect("revoked");
    run("GRANT");
    assert_eq!(findings(&cluster, primary, "unusable_role"), []);
    cluster.nodes[primary].column("ALTER ROLE \"Re wind\" PASSWORD 'another'").expect("set");
    assert_eq!(findings(&cluster, primary, "rewind_login").len(), 1);
}

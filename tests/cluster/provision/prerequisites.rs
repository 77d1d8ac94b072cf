//! Host problems that are reported before they cause an outage or admit an intruder.
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use serde_json::json;

use crate::admin::single_node::{leads, single_node_spec};
use crate::harness::cluster::{Cluster, bin_dir, wait_until};
use crate::harness::node::Node;

fn start(cluster: &mut Cluster) -> String {
    cluster.start(0);
    wait_until("the primary", 90, || leads(cluster));
    cluster.ctl(0, &["doctor"]).1
}

#[test]
fn missing_programs_nowayout_and_trust_rules_are_reported() {
    let Some(mut cluster) = Cluster::plan(single_node_spec(json!({}))) else { return };
    let dir = cluster.nodes[0].dir.clone();
    fs::create_dir(dir.join("bin")).expect("a directory");
    for program in fs::read_dir(bin_dir().expect("PostgreSQL")).expect("a directory").flatten() {
        if program.file_name() != "pg_waldump" && program.file_name() != "pg_rewind" {
            symlink(program.path(), dir.join("bin").join(program.file_name()))
                .expect("create the symlink");
        }
    }
    fs::create_dir_all(dir.join("dog.notes/dog")).expect("a directory");
    fs::write(dir.join("dog.notes/dog/nowayout"), "1\n").expect("written");
    fs::write(dir.join("dog"), "").expect("written");
    let watchdog = json!({"mode": "automatic", "driver": "testing", "device": dir.join("dog")});
    cluster.edit(0, &json!({"postgresql": {"bin_dir": dir.join("bin")}, "watchdog": watchdog}));

    let validate =
        Command::new(Node::program()).arg("validate").arg(cluster.nodes[0].config()).output();
    let validate = validate.expect("surus runs");
    assert!(validate.status.success(), "{validate:?}");
    let doctor = start(&mut cluster);
    let validate = String::from_utf8_lossy(&validate.stdout).into_owned();
    for output in [&validate, &cluster.nodes[0].log_text(), &doctor] {
        for expected in ["pg_waldump (needed", "pg_rewind (needed", "has nowayout set"] {
            assert!(output.contains(expected), "no `{expected}` in: {output}");
        }
    }
    assert!(doctor.contains("trust rules") && doctor.contains("local all all (line"), "{doctor}");
}

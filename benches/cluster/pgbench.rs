//! Creates a large database, and runs pgbench on it.
use std::process::Command;

use serde_json::json;

use super::Arguments;
use super::cluster::{Cluster, bin_dir};
use super::compare::{self, Program, Side};
use super::sql::PASSWORD;

/// Creates a cluster with 1 GB of `shared_buffers` and pgbench's tables at scale 100.
pub fn start_large(arguments: &Arguments, program: Program) -> Side {
    let cluster = super::plan(arguments).expect("PostgreSQL is installed");
    let parameters = json!({"shared_buffers": "1GB", "max_wal_size": "1GB"});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
    (0..3).for_each(|k| cluster.edit(k, &file));
    let (side, _) = compare::start_planned(cluster, program);
    output_of(client(&side.cluster, "pgbench").args(["--initialize", "--scale=100"]));
    // The kernel would otherwise write the tables during the first measurements.
    rustix::fs::sync();
    side
}

/// Returns a command that runs pgbench with eight clients.
pub fn load(cluster: &Cluster, seconds: u32) -> Command {
    let mut command = client(cluster, "pgbench");
    command.args(["--no-vacuum", "--client=8", "--jobs=2", &format!("--time={seconds}")]);
    command
}

/// Returns a command that connects one of PostgreSQL's programs to the primary.
pub fn client(cluster: &Cluster, program: &str) -> Command {
    let primary = cluster.address(cluster.leader());
    let mut command = Command::new(bin_dir().expect("PostgreSQL is installed").join(program));
    command.args(["-U", "postgres", "-h", &primary.host, "-p", &primary.postgresql.to_string()]);
    command.env("PGDATABASE", "postgres").env("PGPASSWORD", PASSWORD);
    command
}

/// Runs a command that must succeed, and returns its standard output.
pub fn output_of(command: &mut Command) -> String {
    let output = command.output().expect("the program runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

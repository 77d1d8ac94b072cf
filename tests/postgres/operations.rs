//! Tests the real operations against the contract that the simulated operations also satisfy.
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use surus_host::config::load_file;
use surus_host::daemon::startup::build;
use surus_host::guard::Guard;
use surus_host::node::NodeContext;
use surus_host::node::health::monitor;
use surus_host::node::slots::logical;
use surus_host::operations::inspect;
use surus_host::os::account::Account;
use surus_host::postgres::Server;
use surus_host::postgres::datadir::remove::make_data_dir;
use surus_pure::operation::{Operation, Report};
use surus_pure::problem::Problem;

use crate::contract::{Site, check_contract};
use crate::harness::{Fixture, LONG, open_to_all};
use crate::ports::free_ports;

/// A real node, used only to execute operations.
pub struct RealNode(pub Rc<NodeContext>);

fn config(dir: &Path) -> String {
    let ports = free_ports(3);
    let (rest, raft, postgres) = (ports[0], ports[1], ports[2]);
    // Surus would choose the newest installed version, which need not be the one under test.
    let bin_dir = Server::find_bin_dir(None, None).expect("the binaries were found earlier");
    let (dir, bin_dir) = (dir.display(), bin_dir.display());
    format!(
        "scope: contract\nname: n1\nbootstrap: {{dcs: {{ttl: 30}}, initdb: [no-sync]}}\n\
         restapi: {{listen: '127.0.0.1:{rest}'}}\n\
         raft: {{data_dir: {dir}/state, self_addr: '127.0.0.1:{raft}'}}\n\
         postgresql:\n  listen: 127.0.0.1:{postgres}\n  data_dir: {dir}/data\n  pgpass: {dir}/pgpass\n  \
         bin_dir: {bin_dir}\n  authentication:\n    superuser: {{username: boss, password: a-secret}}\n    \
         replication: {{username: rep, password: b-secret}}\n"
    )
}

impl RealNode {
    /// Builds a node with everything except its flows, and returns once it holds the lease. `more`
    /// contains additional lines for the `postgresql` section.
    pub async fn new(dir: &Path, more: &str) -> RealNode {
        open_to_all(dir);
        let file = dir.join("surus.yml");
        std::fs::write(&file, config(dir) + more).expect("write");
        let built = build(load_file(&file).expect("the configuration is valid"))
            .await
            .expect("build the node");
        let context = built.context;
        actix::spawn(monitor::keep_polling(context.clone(), built.words));
        inspect::inspect_and_record(&context).await.expect("inspect the data directory");
        monitor::poll(&context, 0).await;
        while !context.view().lease.held {
            context.until_view_changes(Duration::from_secs(1)).await;
        }
        // The test binary cannot act as a guard, so use the `surus` binary.
        let server = context.server().expect("the node has a server");
        make_data_dir(&server.data_dir, server.run_as.as_ref()).expect("mkdir");
        let home = server.held.state_dir().expect("the server has a state directory");
        let binary = Path::new(env!("CARGO_BIN_EXE_surus"));
        context.guarding.program.set(binary.into()).expect("the guard program is not set yet");
        let guard = Guard::ensure(&server.data_dir, home, Some(binary)).expect("the guard starts");
        *context.guarding.process.borrow_mut() = Some(Rc::new(guard));
        RealNode(context)
    }
}

impl Drop for RealNode {
    fn drop(&mut self) {
        self.0.guarding.process.borrow().iter().for_each(|guard| guard.end());
    }
}

impl Site for RealNode {
    async fn execute(&mut self, operation: Operation) -> Result<Report, Problem> {
        let started = Instant::now();
        loop {
            eprintln!("{operation:?}"); // printed if the contract is violated
            // Box this large future, because a debug build keeps a stack copy for each operation.
            let work = Box::pin(surus_host::operations::execute(self.0.clone(), operation.clone()));
            let done = tokio::time::timeout(LONG, work).await;
            let done = done.map_err(|_| String::from("the operation timed out"))?;
            // On a busy machine an operation can exceed Surus's timeouts. The flows also retry in
            // that case.
            let is_timeout = |error: &Problem| {
                error.says(
                    "did not respond \
                    within",
                ) || error.says("the guard") && error.says("not respond")
            };
            if started.elapsed() > LONG || !done.as_ref().is_err_and(is_timeout) {
                return done;
            }
        }
    }

    fn epoch(&self) -> u64 {
        self.0.view().lease.epoch
    }
}

#[actix::test]
async fn real_operations_satisfy_contract() {
    let Some(fixture) = Fixture::new() else { return };
    let mut real_node = RealNode::new(fixture.dir.path(), "").await;
    check_contract(&mut real_node).await;
}

/// Each of the two daemons would stop the other's PostgreSQL.
#[actix::test]
async fn second_daemon_on_same_data_directory_refuses_to_start() {
    let Some(fixture) = Fixture::new() else { return };
    let dir = fixture.dir.path();
    let data = dir.join("data");
    let account = Account::for_data_dir(&data).expect("an OS user");
    make_data_dir(&data, account.as_ref()).expect("mkdir");
    let daemon = async |state: &str| {
        let file = dir.join(format!("{state}.yml"));
        std::fs::write(&file, config(dir).replace("/state,", &format!("/{state},")))
            .expect("write");
        build(load_file(&file).expect("the configuration is valid")).await
    };
    let _first = daemon("one").await.expect("build the first daemon");
    let refused =
        daemon("other").await.err().expect("the first daemon is using the data directory");
    assert!(refused.says("another Surus daemon"), "{refused}");
}

/// Otherwise the standbys would connect to the previous port.
#[actix::test]
async fn changed_server_port_is_announced_to_other_members() {
    let Some(fixture) = Fixture::new() else { return };
    let real_node = RealNode::new(fixture.dir.path(), "").await;
    real_node.0.seen.borrow_mut().server.postmaster_alive = true;
    real_node.0.listening_at(Some(7)).expect("the node has a server");
    let is_announced = || {
        let view = real_node.0.view();
        view.cluster.members.get(&real_node.0.id).is_some_and(|own| own.conn_url.contains(":7/"))
    };
    let announced = async {
        while !is_announced() {
            real_node.0.until_view_changes(Duration::from_secs(1)).await;
        }
    };
    tokio::time::timeout(LONG, announced).await.expect("the new port is in the replicated state");
}

/// Otherwise, after a restart, slot copies that are not ready would be treated as ready.
#[actix::test]
async fn failed_write_of_logical_slot_state_is_retried() {
    let Some(fixture) = Fixture::new() else { return };
    let real_node = RealNode::new(fixture.dir.path(), "").await;
    let server = real_node.0.server().expect("the node has a server");
    let state_file = server.state_dir.join("logical_slots");
    logical::known(&real_node.0).expect("read the initial state");
    std::fs::create_dir(&state_file).expect("create a directory that blocks the state file");
    logical::mark_slots_unready(&real_node.0, &server).await;
    std::fs::remove_dir(&state_file).expect("the directory is empty");
    logical::mark_slots_unready(&real_node.0, &server).await;
    assert!(state_file.is_file());
}

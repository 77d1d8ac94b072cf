//! Takes members out of service in common ways, and follows the first finding of `surus doctor`.
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use rustix::process::Signal;
use serde_json::json;
use surus_pure::doctor::Finding;

use self::Action::{Change, Run};
use super::doctor::try_doctor;
use crate::disk::text;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::network::Network;
use crate::harness::sql::{PASSWORD, Sql};
use crate::harness::{http, process};
use crate::provision::origin::tool;

enum Action {
    /// Runs the printed `surus ctl` command with this name.
    Run(&'static str),
    /// Makes the change that the finding names with these words.
    Change(&'static str, fn(&mut Lab)),
}

/// A fault, and the successive first findings with the operator's response to each.
type Row = (fn(&mut Lab), &'static [(&'static str, Action)]);

/// The findings about past events and about a busy host.
const IGNORED: [&str; 3] = ["crashed", "fenced", "host_unseen"];
const UNREADABLE: &str = "global/pg_control.saved";
const RESUME: (&str, Action) = ("paused", Run("resume"));

const ROWS: &[Row] = &[
    (Lab::name_absent_standby, &[("commits_wait", Run("edit-config"))]),
    (
        Lab::use_all_connections,
        &[("too_many_clients", Change("close those", |lab| lab.clients.clear()))],
    ),
    (
        |lab| lab.ctl(&["edit-config", "--force", "-p", "full_page_writes=off"]),
        &[("rewind_refused", Run("edit-config"))],
    ),
    (Lab::age_database, &[("wraparound", Change("run VACUUM", |lab| lab.execute("VACUUM")))]),
    (
        |lab| lab.firewall(Network::block_port),
        &[("raft_unreachable", Change("firewall", |lab| lab.firewall(Network::unblock_port)))],
    ),
    (
        |lab| lab.offline(Lab::empty_with_slow_retry),
        &[("building", Change("an earlier attempt failed", Lab::remove_methods))],
    ),
    (Lab::stop, &[("silent", Change("start the member's daemon", Lab::start))]),
    (
        |lab| lab.cluster.nodes[lab.replica].kill(),
        &[("voters", Change("bring the missing member back", Lab::start))],
    ),
    (
        |lab| lab.offline(|lab| lab.auto_conf("shared_preload_libraries = 'absent'")),
        &[("start_failed", Change("postgresql.auto.conf", |lab| lab.auto_conf("")))],
    ),
    (
        |lab| lab.offline(|lab| lab.password("replication", "wrong")),
        &[("retrying", Change("password authentication failed", Lab::correct_passwords))],
    ),
    (
        Lab::reconnect_with_wrong_password,
        &[("cannot_stream", Change("authentication.replication", Lab::correct_passwords))],
    ),
    (
        |lab| lab.offline(|lab| lab.password("superuser", "wrong")),
        &[("no_answer", Change("authentication.superuser", Lab::correct_passwords))],
    ),
    (
        |lab| lab.cluster.pause_replay(lab.replica, lab.primary),
        &[("replay_paused", Change("pg_wal_replay_resume()", Lab::resume_replay))],
    ),
    (
        Lab::break_next_failover,
        &[
            ("missing_command", Change("install the program", Lab::install_tool)),
            ("callback_failed", Run("reload")),
            ("no_archive_command", Change("turn archive_mode off", Lab::reset_settings)),
            ("unusable_files", Change(UNREADABLE, |lab| lab.remove_unreadable(lab.replica))),
        ],
    ),
    (Lab::diverge_from_unreadable_source, &[("retrying", Change(UNREADABLE, Lab::permit_rewind))]),
    (|lab| lab.stop_in_pause(lab.replica), &[("not_running", Run("restart")), RESUME]),
    (|lab| lab.stop_in_pause(lab.primary), &[("leader_stopped", Run("restart")), RESUME]),
    (Lab::empty_in_pause, &[("not_running", Run("resume"))]),
    (
        |lab| lab.offline(Lab::initdb),
        &[("not_running", Change("move the directory away", Lab::move_aside))],
    ),
    (
        |lab| lab.offline(|lab| lab.write("global/pg_control", "damaged")),
        &[("broken_data", Change("move its data directory", |lab| lab.offline(Lab::move_aside)))],
    ),
    (
        |lab| lab.offline(Lab::empty_with_wrong_password),
        &[("copy_fails", Change("password authentication failed", Lab::correct_passwords))],
    ),
    (|lab| lab.offline(Lab::lose_segment), &[("wal_removed", Run("reinit"))]),
    (Lab::hang_restart, &[("primary_down", Run("failover"))]),
    (Lab::freeze_strict_standbys, &[("no_synchronous", Run("edit-config"))]),
    (Lab::kill_replicas, &[("no_quorum", Change("start n", Lab::start))]),
    (Lab::empty_all, &[("no_leader", Change("`surus ctl remove`", Lab::start_over))]),
];

struct Lab {
    cluster: Cluster,
    primary: usize,
    replica: usize,
    /// The processes that the fault has stopped. They continue once a commit has succeeded.
    frozen: Vec<i32>,
    clients: Vec<Sql>,
    network: Network,
}

#[test]
fn advice_of_first_finding_restores_the_cluster() {
    let rules = ["host all all all md5", "host replication all all md5"];
    let parameters = json!({"autovacuum": "off", "log_error_verbosity": "verbose",
        "log_line_prefix": "%t [%p]: %u %d "});
    let file = json!({"postgresql": {"pg_hba": rules, "parameters": parameters}});
    let Some(network) = Network::make(3) else { return };
    let Some(cluster) = network.plan(Spec { file, ..Spec::steady() }) else { return };
    let mut lab =
        Lab { cluster, primary: 0, replica: 0, frozen: Vec::new(), clients: Vec::new(), network };
    lab.start();
    lab.cluster.wait_settled(120);
    lab.cluster.make_table();
    for (fault, findings) in ROWS {
        lab.primary = lab.cluster.leader();
        lab.replica = lab.cluster.others(lab.primary)[0];
        fault(&mut lab);
        findings.iter().for_each(|(id, action)| lab.follow(id, action));
        wait_until("a commit", 60, || {
            let primary = &lab.cluster.nodes[lab.cluster.leader()];
            primary.column("INSERT INTO acked VALUES (1)").is_some()
        });
        lab.frozen.drain(..).for_each(|pid| process::signal(pid, Signal::CONT));
        lab.wait_for_first(None);
        assert_eq!(lab.cluster.streaming_from(lab.cluster.wait_settled(60)).len(), 2);
        lab.cluster.assert_same_data();
    }
}

impl Lab {
    /// Waits until the first finding has this ID and contains these words, or until there is none.
    fn wait_for_first(&self, wanted: Option<(&str, &str)>) -> Option<Finding> {
        let mut first = None;
        wait_until(&format!("the first finding {wanted:?}"), 90, || {
            std::thread::sleep(std::time::Duration::from_secs(1));
            let Some(found) = try_doctor(&self.cluster, self.primary) else { return false };
            let now = found.into_iter().find(|it| !IGNORED.contains(&&*it.id));
            if now != first {
                eprintln!("{:.0?}: {now:?}", self.cluster.started().elapsed());
            }
            first = now;
            let Some((id, words)) = wanted else { return first.is_none() };
            let has_words = |it: &Finding| it.sentence.contains(words) || it.remedy.contains(words);
            first.as_ref().is_some_and(|it| it.id == id && has_words(it))
        });
        first
    }

    fn follow(&mut self, id: &str, action: &Action) {
        let (Run(words) | Change(words, _)) = action;
        let remedy = self.wait_for_first(Some((id, *words))).expect("a finding").remedy;
        match action {
            Change(_, change) => change(self),
            Run(name) => {
                let mut commands = remedy.split('`').filter_map(|it| it.strip_prefix("surus ctl "));
                let command = commands.find(|it| it.starts_with(name)).expect(&remedy);
                let consent = (*name != "resume").then_some("--force");
                self.ctl(&Vec::from_iter(command.split(' ').chain(consent)));
            }
        }
    }

    fn ctl(&self, args: &[&str]) {
        let (code, output) = self.cluster.ctl(self.primary, args);
        assert_eq!(code, 0, "{args:?}: {output}");
    }

    fn stop(&mut self) {
        assert_eq!(self.cluster.nodes[self.replica].stop(60), Some(0));
    }

    fn start(&mut self) {
        for k in 0..3 {
            if !self.cluster.nodes[k].is_running() {
                self.cluster.start(k);
            }
        }
    }

    /// Makes a change while the replica is stopped.
    fn offline(&mut self, change: fn(&mut Lab)) {
        self.stop();
        change(self);
        self.start();
    }

    fn write(&self, file: &str, contents: &str) {
        fs::write(self.cluster.nodes[self.replica].data().join(file), contents).expect("written");
    }

    fn auto_conf(&self, contents: &str) {
        self.write("postgresql.auto.conf", contents);
    }

    fn password(&self, role: &str, password: &str) {
        let change = json!({"postgresql": {"authentication": {role: {"password": password}}}});
        self.cluster.edit(self.replica, &change);
    }

    fn reconnect_with_wrong_password(&mut self) {
        self.password("replication", "wrong");
        // A reload would keep the password that works.
        self.cluster.nodes[self.replica].kill_daemon();
        self.cluster.start(self.replica);
        let node = &self.cluster.nodes[self.replica];
        let passwords = || fs::read_to_string(node.dir.join("pgpass")).unwrap_or_default();
        wait_until("the new passfile", 30, || {
            self.cluster.ctl(self.primary, &["reload", "--force"]);
            passwords().contains("wrong")
        });
        let pid = node.sql("SELECT pid FROM pg_stat_wal_receiver").and_then(|pid| pid.parse().ok());
        process::signal(pid.expect("a WAL receiver"), Signal::TERM);
    }

    fn correct_passwords(&mut self) {
        self.password("superuser", PASSWORD);
        self.password("replication", "repl-geheim");
        self.ctl(&["reload", "--force"]);
    }

    fn break_next_failover(&mut self) {
        let node = &self.cluster.nodes[self.replica];
        let tool = node.dir.join("tool");
        self.cluster.edit(self.replica, &json!({"postgresql": {"callbacks": {"on_reload": tool}}}));
        self.ctl(&["reload", "--force"]);
        wait_until("the callback", 30, || node.log_count("could not run callback") > 0);
        self.auto_conf(&format!("archive_mode = on\nrecovery_end_command = '{}'", text(&tool)));
        self.add_unreadable(self.replica);
        let switchover = ["switchover", "--candidate", &node.name, "--force"];
        let output = self.cluster.ctl(self.primary, &switchover).1;
        assert!(output.contains("recovery_end_command is missing"), "{output}");
    }

    fn reset_settings(&mut self) {
        self.auto_conf("");
        self.ctl(&["reload", "--force"]);
    }

    fn install_tool(&mut self) {
        symlink("/bin/true", self.cluster.nodes[self.replica].dir.join("tool")).expect("a link");
    }

    fn add_unreadable(&self, k: usize) {
        let path = self.cluster.nodes[k].data().join(UNREADABLE);
        fs::write(&path, "saved").expect("written");
        fs::set_permissions(path, PermissionsExt::from_mode(0o000)).expect("chmod");
    }

    fn remove_unreadable(&self, k: usize) {
        fs::remove_file(self.cluster.nodes[k].data().join(UNREADABLE)).expect("removed");
    }

    fn diverge_from_unreadable_source(&mut self) {
        self.add_unreadable(self.primary);
        let promote = "SELECT pg_promote(false)";
        self.cluster.nodes[self.replica].sql(promote).expect("the request is accepted");
    }

    fn permit_rewind(&mut self) {
        self.remove_unreadable(self.primary);
        self.wait_for_first(None);
        assert_eq!(self.cluster.nodes[self.replica].log_count("aside"), 0, "the data was rewound");
    }

    fn resume_replay(&mut self) {
        self.cluster.nodes[self.replica].sql("SELECT pg_wal_replay_resume()");
    }

    fn stop_in_pause(&self, k: usize) {
        self.ctl(&["pause", "--wait"]);
        tool("pg_ctl", &["stop", "-D", text(&self.cluster.nodes[k].data())]);
    }

    fn empty_in_pause(&mut self) {
        self.stop_in_pause(self.replica);
        self.cluster.nodes[self.replica].wipe_data();
    }

    fn initdb(&mut self) {
        self.move_aside();
        tool("initdb", &["--no-sync", text(&self.cluster.nodes[self.replica].data())]);
    }

    fn move_aside(&mut self) {
        let aside = self.cluster.root().join("aside");
        fs::rename(self.cluster.nodes[self.replica].data(), &aside).expect("moved");
        fs::remove_dir_all(aside).expect("removed");
    }

    fn empty_with_wrong_password(&mut self) {
        self.move_aside();
        self.password("replication", "wrong");
    }

    fn lose_segment(&mut self) {
        let primary = &self.cluster.nodes[self.primary];
        let segments = [1, 2, 3].map(|id| {
            primary.column(&format!("INSERT INTO acked VALUES ({id})")).expect("a commit");
            primary.sql("SELECT pg_walfile_name(pg_switch_wal())").expect("a segment")
        });
        primary.column("CHECKPOINT").expect("a checkpoint");
        let other = 3 - self.primary - self.replica;
        wait_until("the other replica", 30, || self.cluster.stored(other).contains(&3));
        fs::remove_file(primary.data().join("pg_wal").join(&segments[1])).expect("removed");
    }

    fn hang_restart(&mut self) {
        let primary = &self.cluster.nodes[self.primary];
        let pid = primary.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'");
        process::signal(pid.and_then(|pid| pid.parse().ok()).expect("a WAL writer"), Signal::STOP);
        let address = primary.rest();
        std::thread::spawn(move || http::post(&address, "/restart", "{}"));
    }

    /// The connections stay open, as after a power failure.
    fn freeze_strict_standbys(&mut self) {
        let strict = "synchronous_mode_strict=true";
        self.ctl(&["edit-config", "--force", "-s", "synchronous_mode=true", "-s", strict]);
        let shows = |command, text| self.cluster.ctl(self.primary, &[command]).1.contains(text);
        wait_until("a synchronous standby", 30, || shows("list", "Sync Standby"));
        let primary = &self.cluster.nodes[self.primary];
        let warnings = primary.log_count("commits wait");
        for k in self.cluster.others(self.primary) {
            self.frozen.push(self.cluster.nodes[k].freeze_wal_receiver());
        }
        assert_eq!(primary.column("INSERT INTO acked VALUES (1)"), None, "the commit waits");
        for command in ["list", "why"] {
            wait_until(command, 30, || shows(command, "commits are blocked"));
            assert!(shows(command, "synchronous_mode_strict=false"));
        }
        wait_until("the log", 30, || primary.log_count("commits wait") > warnings);
        assert_eq!(self.cluster.ctl(self.primary, &["wait", "leader", "--timeout", "1s"]).0, 1);
    }

    fn connect(&self) -> Option<Sql> {
        let at = self.cluster.address(self.primary);
        Sql::connect(&at.host, at.postgresql, std::time::Duration::from_secs(60)).ok()
    }

    fn execute(&self, statement: &str) {
        self.connect().expect("a session").column(statement).expect(statement);
    }

    fn name_absent_standby(&mut self) {
        self.ctl(&["edit-config", "--force", "-p", "synchronous_standby_names=other_site"]);
        let primary = &self.cluster.nodes[self.primary];
        wait_until("a waiting commit", 30, || {
            primary.column("INSERT INTO acked VALUES (1)").is_none()
        });
        wait_until("the metric", 30, || {
            let (_, page) = http::get(&primary.rest(), "/metrics").unwrap_or_default();
            page.lines().any(|it| it.starts_with("surus_commits_blocked") && it.ends_with(" 1"))
        });
    }

    fn use_all_connections(&mut self) {
        while let Some(client) = self.connect() {
            self.clients.push(client);
        }
    }

    /// Changes only the catalog, because the real limit needs `pg_resetwal`.
    fn age_database(&mut self) {
        self.execute(
            "UPDATE pg_database SET datfrozenxid = (txid_current() + 2148000000)::text::xid \
             WHERE datname = 'postgres'",
        );
    }

    /// Applies `rule` to the replica's Raft traffic in both directions.
    fn firewall(&self, rule: fn(&Network, usize, u16)) {
        for k in self.cluster.others(self.replica) {
            rule(&self.network, k, self.cluster.address(self.replica).raft);
            rule(&self.network, self.replica, self.cluster.address(k).raft);
        }
    }

    fn empty_with_slow_retry(&mut self) {
        self.move_aside();
        let methods = json!({"create_replica_methods": ["broken", "slow"],
            "broken": {"command": "false"}, "slow": {"command": "sh -c 'sleep 600' slow"}});
        self.cluster.edit(self.replica, &json!({"postgresql": methods}));
    }

    fn remove_methods(&mut self) {
        let change = json!({"postgresql": {"create_replica_methods": ["basebackup"]}});
        self.cluster.edit(self.replica, &change);
        self.offline(|_| ());
    }

    fn kill_replicas(&mut self) {
        self.cluster.others(self.primary).into_iter().for_each(|k| self.cluster.nodes[k].kill());
    }

    fn empty_all(&mut self) {
        self.cluster.nodes.iter_mut().for_each(|node| node.kill());
        self.cluster.nodes.iter().for_each(|node| node.wipe_data());
        self.start();
        wait_until("all reports", 60, || self.cluster.ctl(0, &["list"]).1.contains("start over"));
    }

    fn start_over(&mut self) {
        self.cluster.nodes.iter_mut().for_each(|node| _ = node.stop(60));
        (0..3).for_each(|k| assert_eq!(self.cluster.ctl(k, &["remove", "--force"]).0, 0));
        self.start();
        self.cluster.make_table();
    }
}

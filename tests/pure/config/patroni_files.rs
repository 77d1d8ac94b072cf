//! Tests with configuration files written for Patroni.
use surus_pure::config::CreateMethod;

use super::*;

#[test]
fn patroni_sample_is_parsed() {
    let config = read(SAMPLE).expect("the sample is valid");
    assert_eq!((config.scope.as_str(), config.namespace.as_str()), ("batman", "/db/"));
    assert_eq!(config.restapi.allowlist, ["10.0.0.0/8", "127.0.0.1"]);
    assert_eq!(config.raft.bind_addr.to_string(), "0.0.0.0:2222");
    let partners: Vec<_> = config.raft.partner_addrs.iter().map(ToString::to_string).collect();
    assert_eq!(partners, ["10.0.0.11:2222", "10.0.0.12:2222"]);
    assert_eq!((config.raft.voters_max, config.watchdog.mode.as_str()), (5, "off"));
    assert_eq!(config.ctl.authentication, config.restapi.authentication);
    assert_eq!(config.tags.shown()["datacenter"], "east");
}

/// Spilo puts the node name in `postgresql` and lists its replica methods under an older key.
#[test]
fn spilo_config_is_parsed_like_patroni() {
    let text = "\
scope: &scope s
restapi: {listen: ':8008', connect_address: '10.0.0.1:8008'}
raft: {data_dir: /r, self_addr: '10.0.0.1:2222'}
postgresql:
  name: pod-0
  listen: '*:5432'
  connect_address: '10.0.0.1:5432'
  data_dir: /d
  create_replica_method: [backup, old, stream]
  backup: {command: envdir /e sh /restore.sh, no_leader: 1}
  old: {command: /restore.sh, no_master: 1}
  stream: {command: /copy.sh, retries: 2}
  authentication: {superuser: {username: p, password: p}, replication: {username: r, password: r}}
";
    let config = read(text).expect("the configuration is valid");
    assert_eq!((config.name.as_str(), config.restapi.listen.port), ("pod-0", 8008));
    let methods = config.postgresql.expect("a section").create_replica_methods;
    let known: Vec<_> = methods.iter().map(|one| (one.name.as_str(), one.no_leader)).collect();
    assert_eq!(known, [("backup", true), ("old", true), ("stream", false)]);

    let both = read(&format!("name: n\n{text}")).expect("the configuration is valid");
    assert_eq!(both.name, "n");
    let expected =
        "surus.yml:6: postgresql.name: has no effect because the top-level `name` is set";
    assert!(
        both.warnings.iter().any(|message| message.starts_with(expected)),
        "{:?}",
        both.warnings
    );
    let wrong = faults(&text.replace("pod-0", "a/b"));
    assert!(wrong[0].starts_with("surus.yml:5: postgresql.name: "), "{wrong:?}");
}

/// Source: patroni/patroni#3371.
#[test]
fn data_dir_slashes_are_normalized() {
    let users = "{superuser: {username: a}, replication: {username: b}}";
    let text = format!(
        "{WITNESS}postgresql: {{listen: '10.0.0.1:5432', data_dir: /d//p/, \
         authentication: {users}}}\n"
    );
    let own = read(&text).expect("the configuration is valid").postgresql.expect("a section");
    assert_eq!(own.data_dir.as_os_str(), "/d/p");
}

#[test]
fn bootstrap_and_postgresql_sections_match_patroni() {
    let config = read(SAMPLE).expect("the sample is valid");
    let bootstrap = config.bootstrap.expect("a bootstrap section");
    let options: Vec<_> = bootstrap.initdb.iter().map(|option| option.argument()).collect();
    assert_eq!(options, ["--encoding=UTF8", "--data-checksums", "--wal-segsize=64"]);
    assert_eq!(bootstrap.methods, [CreateMethod::Initdb]);
    assert!(
        bootstrap
            .post_bootstrap
            .expect("post_init is an alias of post_bootstrap")
            .contains("setup_cluster")
    );
    let postgresql = config.postgresql.expect("a postgresql section");
    assert_eq!(postgresql.listen_addresses, "10.0.0.10,127.0.0.1");
    assert_eq!((postgresql.port, postgresql.database.as_str()), (5432, "postgres"));
    assert_eq!(postgresql.replication.options, [("sslmode".into(), "prefer".into())]);
    let method = &postgresql.create_replica_methods[0];
    assert_eq!(method.command, "pgbackrest --stanza=main restore");
    assert!(method.keep_data && method.no_params && !method.no_leader);
    assert_eq!(method.extra[0], ("keep_data".into(), "True".into()));
    assert_eq!(method.extra[2], ("threads".into(), "4".into()));
    let basebackup: Vec<_> = postgresql.basebackup.iter().map(|o| o.argument()).collect();
    assert_eq!(basebackup, ["--max-rate=100M", "--progress"]);
}

/// Patroni's Raft controller needs none of these keys, because it is an unnamed voter.
/// Spec: CL-8.
#[test]
fn raft_controller_config_reports_missing_witness_keys() {
    let message = faults("raft: {data_dir: /r, self_addr: 10.0.0.1:2222}\n").join("\n");
    for key in ["scope", "name", "restapi.listen"] {
        assert!(message.contains(&format!(": {key}: ")), "{key}: {message}");
    }
}

/// Otherwise a user who expects point-in-time recovery gets no hint that it will not happen.
/// Source: patroni/patroni#1870.
#[test]
fn ineffective_recovery_settings_warn() {
    let conf = "{restore_command: c, Recovery_Target_Time: '2021-03-04', \
        recovery_target_timeline: latest, work_mem: 1MB}";
    let users = "{superuser: {username: a}, replication: {username: b}}";
    let text = format!(
        "{WITNESS}postgresql: {{listen: '10.0.0.1:5432', data_dir: /p, \
         authentication: {users}, recovery_conf: {conf}}}\n"
    );
    let mut expected = read(&text).expect("the configuration is valid").warnings;
    expected.retain(|message| message.contains("postgresql.recovery_conf."));
    let wanted = ["Recovery_Target_Time: has no effect", "work_mem: is not a recovery setting"];
    let is_reported = |one: &str| expected.iter().any(|message| message.contains(one));
    assert!(expected.len() == 2 && wanted.into_iter().all(is_reported), "{expected:?}");
}

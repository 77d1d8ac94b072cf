//! Tests the installations that are derived from an existing member.
use serde_json::json;
use surus_pure::config::yaml_value;

use super::*;

/// Two servers and a witness, with backups and poolers.
struct FirstSite {
    dir: tempfile::TempDir,
    dynamic: Value,
}

impl FirstSite {
    fn new(repository: &str) -> FirstSite {
        let dir = temp_dir();
        let hosts = ["a=192.0.2.1", "b=192.0.2.2", "--witness", "w=192.0.2.3", "--pgbouncer"];
        let words = [&hosts[..], &["--backup-repo", repository]].concat();
        init_with(dir.path(), &words, &BUCKET_VARIABLES, &Value::Null).expect("success");
        let mut dynamic = value(dir.path(), "a/surus.yml")["bootstrap"]["dcs"].clone();
        let more = json!({"ttl": 20, "pause": true, "slots": {"barman": {"type": "physical"}},
            "postgresql": {"parameters": {"work_mem": "8MB", "log_line_prefix": "%m: #no\n"}}});
        node_file::merge(&mut dynamic, &more);
        FirstSite { dir, dynamic }
    }

    fn edit(&self, path: &str, old: &str, new: &str) {
        let text = read(self.dir.path(), path);
        assert!(text.contains(old), "{text}");
        fs::write(self.dir.path().join("out").join(path), text.replace(old, new)).expect("written");
    }

    /// Runs `surus init` with the words of `line`, in which FILE and DYNAMIC name this site's files.
    fn derive(&self, dir: &Path, line: &str, variables: &[(&str, &str)]) -> Result<String, String> {
        let saved = self.dir.path().join("dynamic.yml");
        fs::write(&saved, self.dynamic.to_string()).expect("written");
        let [own, saved] = [file(self.dir.path(), "a"), saved].map(|it| it.display().to_string());
        let line = line.replace("FILE", &own).replace("DYNAMIC", &saved);
        let rows = [("a", 1, "leader"), ("b", 2, "replica"), ("w", 3, "witness")].map(
            |(name, n, role)| json!({"name": name, "address": format!("192.0.2.{n}:2380"), "role": role}),
        );
        let bodies = json!({"/members": {"members": rows}, "/config": self.dynamic});
        init_with(
            dir,
            &shlex::split(&line).expect("words").iter().map(|it| &**it).collect::<Vec<_>>(),
            variables,
            &bodies,
        )
    }
}

fn value(dir: &Path, path: &str) -> Value {
    yaml_value(&read(dir, path)).expect("valid YAML")
}

const STANDBY: &str = "--standby-of FILE --dynamic-config DYNAMIC --scope site-b c=198.51.100.1";

#[test]
fn standby_cluster_has_the_sources_settings_and_its_own_secrets() {
    let (site, dir) = (FirstSite::new("nfs.test:/srv"), temp_dir());
    site.edit("a/etc/pgbackrest.conf", "start-fast=y", "repo1-cipher-pass=x");
    let steps = site.derive(dir.path(), STANDBY, &[]).expect("success");
    assert!(steps.contains("slots barman") && steps.contains("change.yml --force"), "{steps}");
    load(dir.path(), "c");
    let (first, second) = (value(site.dir.path(), "a/surus.yml"), value(dir.path(), "c/surus.yml"));
    for pointer in ["/postgresql/authentication", "/postgresql/data_dir", "/restore", "/pgbouncer"]
    {
        assert_eq!(first.pointer(pointer), second.pointer(pointer));
    }
    for pointer in ["/raft/password", "/restapi/authentication/password"] {
        assert_ne!(first.pointer(pointer), second.pointer(pointer));
    }
    for path in ["etc/pgbackrest.conf", "etc/systemd/system/var-lib-pgbackrest.mount"] {
        let theirs = read(site.dir.path(), &format!("a/{path}"));
        assert_eq!(read(dir.path(), &format!("c/{path}")), theirs);
    }
    let (dcs, change) = (&second["bootstrap"]["dcs"], value(dir.path(), "change.yml"));
    let remote =
        json!({"host": "192.0.2.1,192.0.2.2", "port": 5432, "primary_slot_name": "site_b"});
    let slot = json!({"type": "physical", "cluster_type": "primary"});
    assert_eq!((&dcs["standby_cluster"], &dcs["slots"]), (&remote, &json!({"main": slot})));
    assert_eq!((&dcs["ttl"], &dcs["pause"]), (&json!(20), &Value::Null));
    assert_eq!(dcs["postgresql"]["parameters"], site.dynamic["postgresql"]["parameters"]);
    let rules = &dcs["postgresql"]["pg_hba"];
    assert_eq!(change, json!({"slots": {"site_b": slot}, "postgresql": {"pg_hba": rules}}));
    assert_eq!(rules[0], "host replication replicator 198.51.100.1/32 scram-sha-256");
}

/// `postgresql.pg_hba` would replace the operator's file.
#[test]
fn rules_that_surus_does_not_manage_are_only_printed() {
    let (mut site, dir) = (FirstSite::new("/srv"), temp_dir());
    node_file::remove(&mut site.dynamic["postgresql"], &["pg_hba"]);
    let steps = site.derive(dir.path(), STANDBY, &[]).expect("success");
    assert!(steps.contains("pg_hba.conf on each") && steps.contains("198.51.100.1/32"), "{steps}");
    assert!(!(read(dir.path(), "change.yml") + &text(dir.path(), "c")).contains("pg_hba"));
}

#[test]
fn clone_has_no_way_to_write_to_the_repository_and_admits_no_client() {
    let (site, dir) = (FirstSite::new("/srv/a \"b\" %n"), temp_dir());
    let line = "--clone-of FILE --scope test t=198.51.100.1 --to-time '2020-01-05 18:30:00+01'";
    site.derive(dir.path(), line, &[]).expect("success");
    load(dir.path(), "t");
    let own = text(dir.path(), "t");
    assert!(own.contains("--target=2020-01-05 17:30:00+00"), "{own}");
    assert!(!own.contains("archive") && !own.contains("host all all"), "{own}");
    assert!(passwords(&own).is_disjoint(&passwords(&text(site.dir.path(), "a"))));
    assert!(read(dir.path(), "change.yml").contains("host all all samenet"));
    let conf = read(dir.path(), "t/etc/surus/origin-pgbackrest.conf");
    let sections = Vec::from_iter(conf.lines().filter(|line| line.starts_with('[')));
    assert_eq!(sections, ["[global:restore]", "[global:archive-get]", "[main]"]);
    let unit = read(dir.path(), "t/etc/systemd/system/surus.service.d/clone.conf");
    assert!(unit.contains(r#"ReadOnlyPaths="-/srv/a \"b\" %%n""#), "{unit}");
    assert!(!read(dir.path(), "t/install").contains("surus-backup"));
}

#[test]
fn clone_never_gets_the_origins_bucket_key() {
    let (site, dir) = (FirstSite::new("s3://bucket"), temp_dir());
    let line = "--clone-of FILE --scope test t=198.51.100.1";
    for variables in [&[][..], &BUCKET_VARIABLES] {
        let error = site.derive(dir.path(), line, variables).expect_err("no key of its own");
        assert!(error.contains("can only read") && !error.contains("s3cr"), "{error}");
    }
    let reader = [("AWS_ACCESS_KEY_ID", "reader"), ("AWS_SECRET_ACCESS_KEY", "other")];
    site.derive(dir.path(), line, &reader).expect("success");
    let conf = read(dir.path(), "t/etc/surus/origin-pgbackrest.conf");
    assert!(conf.contains("repo1-s3-key=reader\n") && !conf.contains("s3cr"), "{conf}");
}

#[test]
fn replacement_gets_a_complete_file_and_the_lost_host_is_unlisted() {
    let (site, dir) = (FirstSite::new("/srv"), temp_dir());
    let secret = site.dir.path().join("raft.password");
    let password = value(site.dir.path(), "a/surus.yml")["raft"]["password"].clone();
    fs::write(&secret, password.as_str().expect("text")).expect("written");
    let mut own = value(site.dir.path(), "a/surus.yml");
    node_file::remove(&mut own["raft"], &["password"]);
    let more = json!({"raft": {"password_file": secret}, "tags": {"nofailover": true},
        "postgresql": {"listen": "192.0.2.1,127.0.0.1:5433", "connect_address": "192.0.2.1:5433"}});
    node_file::merge(&mut own, &more);
    fs::write(file(site.dir.path(), "a"), own.to_string()).expect("written");
    site.edit("a/etc/pgbouncer/userlist.txt", "", "\"app\" \"hash\"\n");

    let line = "--join FILE --replace b c=192.0.2.4 --haproxy app=192.0.2.10";
    let steps = site.derive(dir.path(), line, &[]).expect("success");
    assert!(steps.contains("members replace b --with c"), "{steps}");
    let (config, new) = (load(dir.path(), "c"), value(dir.path(), "c/surus.yml"));
    assert!(config.bootstrap.is_none() && !config.tags.nofailover());
    assert_eq!(new["raft"]["password"], password);
    assert_eq!(new["raft"]["partner_addrs"], json!(["192.0.2.1:2380", "192.0.2.3:2380"]));
    assert_eq!(new["postgresql"]["listen"], "192.0.2.4,127.0.0.1:5433");
    assert!(read(dir.path(), "c/etc/pgbouncer/userlist.txt").contains("hash"));
    let lists = read(dir.path(), "app/etc/haproxy/haproxy.cfg");
    assert!(lists.contains("server c 192.0.2.4:5433\n") && lists.contains("192.0.2.4:6432"));
    let rules = read(dir.path(), "change.yml");
    assert!(rules.contains("host all all 192.0.2.4/32") && !(lists + &rules).contains("192.0.2.2"));
    assert!(!dir.path().join("out/a").exists());
}

#[test]
fn unusable_source_writes_nothing() {
    let (site, dir) = (FirstSite::new("/srv"), temp_dir());
    let witness = format!("--join {} c=192.0.2.4", file(site.dir.path(), "w").display());
    let assert_refused = |line: &str, expected: &str| {
        let error = site.derive(dir.path(), line, &[]).expect_err(line);
        assert!(error.contains(expected), "{line}: {error}");
        assert!(!dir.path().join("out").exists());
    };
    for (line, expected) in [
        ("--join FILE.missing c=192.0.2.4", "could not read"),
        ("--join DYNAMIC c=192.0.2.4", "scope"),
        (&witness, "file of a witness"),
        ("--join FILE b=192.0.2.4", "too similar"),
        ("--join FILE c=192.0.2.2", "same address"),
        ("--join FILE", "name a new member"),
        ("--join FILE --replace x c=192.0.2.4", "no member \"x\""),
        ("--clone-of FILE t=198.51.100.1", "another name with --scope"),
        ("--clone-of FILE --scope test t=192.0.2.2", "is a member of the source"),
        ("--clone-of FILE --scope test t=198.51.100.1 --to-time 18:00", "offset from UTC"),
        (&STANDBY.replace("DYNAMIC", "FILE"), "is not the output of"),
        (&STANDBY.replace("DYNAMIC", "/dev/null"), "is not the output of"),
        (&STANDBY.replace("site-b", "b"), "would both use the slot b"),
    ] {
        assert_refused(line, expected);
    }
    fs::remove_file(site.dir.path().join("out/a/etc/pgbackrest.conf")).expect("the file exists");
    assert_refused(STANDBY, "etc/pgbackrest.conf does not exist");
}

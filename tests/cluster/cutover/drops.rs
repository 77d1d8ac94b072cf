//! `restore --list-drops` and `restore --before-drop`.
use serde_json::{Value, json};

use super::fixture::{self, Tool, back_up, ctl, progress, run};
use crate::harness::cluster::{Cluster, Spec, bin_dir, major_version, wait_until};
use crate::harness::http;
use crate::harness::sql::PASSWORD;
use crate::provision::origin::{as_postgres, is_installed, tool};

const ODD: &str = r#""It's ""odd"" $(id) *""#;

fn start(tool: Tool, spec: Spec, schema: &str) -> Option<(Cluster, usize)> {
    let mut cluster = fixture::plan(tool, spec)?;
    let parameters = json!({"max_prepared_transactions": 2});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
    cluster.numbers().into_iter().for_each(|k| cluster.edit(k, &file));
    let leader = fixture::start(&mut cluster);
    run(&cluster, leader, schema);
    back_up(&cluster, tool, leader);
    Some((cluster, leader))
}

fn now(cluster: &Cluster, k: usize) -> String {
    cluster.nodes[k].sql("SELECT clock_timestamp()::text").expect("the server responds")
}

/// Returns the name of the segment.
fn archive_current_segment(cluster: &Cluster, leader: usize) -> String {
    let node = &cluster.nodes[leader];
    let file = node.sql("SELECT pg_walfile_name(pg_current_wal_lsn())").expect("a file");
    run(cluster, leader, "SELECT pg_switch_wal()::text");
    let archived = format!("SELECT last_archived_wal >= '{file}' FROM pg_stat_archiver");
    wait_until("the archiver", 60, || node.sql(&archived).as_deref() == Some("t"));
    file
}

/// Returns the JSON document in the output of a command.
fn document(output: &str) -> Value {
    let line = output.lines().find(|line| line.starts_with('{')).expect("a JSON document");
    serde_json::from_str(line).expect("the document is valid")
}

fn list(cluster: &Cluster, k: usize, since: &str) -> Vec<Value> {
    let output = ctl(cluster, k, 0, &["restore", "--list-drops", "--since", since, "-f", "json"]);
    document(&output)["commits"].as_array().expect("a list").clone()
}

fn before_drop(cluster: &Cluster, k: usize, wanted: i32, words: &[&str]) -> String {
    let quick = ["--drain", "0", "--force"];
    ctl(cluster, k, wanted, &[&["restore", "--before-drop"], words, &quick].concat())
}

/// Runs the printed export, loads it into the primary, and ends the restore. Returns the findings.
fn export_and_load(cluster: &Cluster, leader: usize) -> Value {
    let found = progress(cluster, leader)["findings"]["table"].clone();
    let (node, bin) = (&cluster.nodes[leader], bin_dir().expect("the binaries were found earlier"));
    let commands = found["export"].as_array().expect("commands").iter().filter_map(Value::as_str);
    let script = Vec::from_iter(commands).join("\n");
    let (dir, file) = (node.dir.display(), found["file"].as_str().expect("a file"));
    as_postgres("sh", &["-ec", &format!("cd {dir}; PATH={}:$PATH\n{script}", bin.display())]);
    let dump = std::fs::read_to_string(node.dir.join(file)).expect("the export exists");
    assert!(dump.contains("COPY "), "{dump}");
    let to =
        format!("host=127.0.0.1 port={} user=postgres password={PASSWORD}", node.at.postgresql);
    tool("psql", &["-X1q", "-vON_ERROR_STOP=1", "-d", &to, "-f", &format!("{dir}/{file}")]);
    ctl(cluster, leader, 0, &["restore", "--cancel", "--force"]);
    cluster.wait_settled(120);
    found
}

const SHOP: &str = "CREATE TABLE orders (id serial PRIMARY KEY, note text); \
    INSERT INTO orders (note) SELECT 'x' FROM generate_series(1, 1000); \
    CREATE VIEW recent AS SELECT * FROM orders WHERE id > 990; \
    CREATE TABLE items (order_id int REFERENCES orders, n int DEFAULT nextval('orders_id_seq')); \
    CREATE FUNCTION all_orders() RETURNS SETOF orders LANGUAGE sql AS 'SELECT * FROM public.orders'; \
    CREATE TABLE decoy (order_id int REFERENCES orders); CREATE TABLE later (id int)";
const SHOP_IS_BACK: &str = "SELECT (SELECT count(*) FROM recent) || ' ' \
    || (SELECT count(*) FROM all_orders()) || ' ' \
    || (SELECT count(*) FROM pg_constraint WHERE conrelid = 'items'::regclass) || ' ' \
    || (SELECT count(*) FROM pg_attrdef WHERE adrelid = 'items'::regclass)";

#[test]
fn dropped_table_is_listed_and_returned_with_its_dependents() {
    let Some((cluster, leader)) = start(Tool::Script, Spec::steady(), SHOP) else { return };
    let since = now(&cluster, leader);
    for statement in [
        "DROP TABLE decoy",
        "VACUUM FULL orders",
        "INSERT INTO orders (note) VALUES ('last')",
        "DROP TABLE orders CASCADE",
        "DROP TABLE later",
    ] {
        run(&cluster, leader, statement);
    }
    let listed = list(&cluster, leader, &since);
    assert_eq!(listed.len(), 3, "{listed:#?}");
    assert_eq!(listed[1]["database"]["name"], "postgres");

    let output = before_drop(&cluster, leader, 0, &["orders", "--since", &since]);
    assert!(output.contains("Table public.orders in database postgres has 1001 rows"), "{output}");
    let dump = cluster.nodes[leader].dump().expect("a dump").to_string();
    assert!(!dump.contains("all_orders"), "a dump names no object of a database");
    let found = export_and_load(&cluster, leader);
    assert_eq!((&found["commit"]["xid"], &found["later"]), (&listed[1]["xid"], &json!([])));
    assert_eq!(found["not_exported"], json!([]));
    assert_eq!(cluster.nodes[leader].sql(SHOP_IS_BACK).as_deref(), Some("11 1001 1 1"));
}

/// The first restore ends before a truncation, and the second before a prepared drop.
fn partitioned_table_is_returned_after_failover(tool: Tool) {
    let schema = format!(
        "CREATE TABLE {ODD} (id serial PRIMARY KEY) PARTITION BY RANGE (id); \
         CREATE TABLE low PARTITION OF {ODD} FOR VALUES FROM (0) TO (50); \
         CREATE TABLE high PARTITION OF {ODD} DEFAULT; \
         CREATE TABLE child (id int REFERENCES {ODD}); \
         INSERT INTO {ODD} SELECT FROM generate_series(1, 100); INSERT INTO child VALUES (7)"
    );
    let Some((mut cluster, old)) = start(tool, Spec::default(), &schema) else { return };
    let since = now(&cluster, old);
    run(&cluster, old, "DROP TABLE kept");
    let file = archive_current_segment(&cluster, old);
    run(&cluster, old, "INSERT INTO acked VALUES (1)");
    cluster.wait_same_rows();
    cluster.nodes[old].kill();
    let new = cluster.wait_writable(60);
    cluster.start(old);
    cluster.wait_settled(120);
    run(&cluster, new, &format!("TRUNCATE {ODD} CASCADE"));
    run(&cluster, new, &format!("INSERT INTO {ODD} DEFAULT VALUES"));
    run(&cluster, new, "CREATE TABLE other (id int)");
    run(&cluster, new, "DROP TABLE other");
    // The search must then read the WAL from before the failover from the archive.
    run(&cluster, new, "CHECKPOINT");
    std::fs::remove_file(cluster.nodes[new].data().join("pg_wal").join(file)).ok();

    let listed = list(&cluster, new, &since);
    assert_eq!(
        (listed.len(), &listed[1]["truncated"][0]["name"]),
        (3, &json!(format!("public.{ODD}")))
    );
    before_drop(&cluster, new, 0, &[ODD, "--since", &since, "--database", "postgres"]);
    let found = export_and_load(&cluster, new);
    assert_eq!((&found["change"], &found["rows"]), (&json!("truncated"), &json!(100)));
    let counts = format!(
        "SELECT (SELECT count(*) FROM {ODD}) || ' ' || (SELECT count(*) FROM child) || ' ' \
         || (SELECT max(last_value) > 100 FROM pg_sequences)"
    );
    assert_eq!(cluster.nodes[new].sql(&counts).as_deref(), Some("101 1 true"));

    let later = now(&cluster, new);
    let drop = format!("BEGIN; SAVEPOINT s; DROP TABLE {ODD} CASCADE; PREPARE TRANSACTION 'p'");
    run(&cluster, new, &drop);
    run(&cluster, new, "COMMIT PREPARED 'p'");
    let verbatim = r#"It's "odd" $(id) *"#;
    let output = before_drop(&cluster, new, 0, &[verbatim, "--since", &later, "-f", "json"]);
    assert_eq!(document(&output)["findings"]["table"]["rows"], 101);
    export_and_load(&cluster, new);
    assert_eq!(cluster.nodes[new].sql(&counts).as_deref(), Some("101 1 true"));
}

#[test]
fn script_returns_partitioned_table_after_failover() {
    partitioned_table_is_returned_after_failover(Tool::Script);
}

#[test]
fn pgbackrest_returns_partitioned_table_after_failover() {
    // Debian's pgBackRest 2.45 supports no later version than 15.
    let is_old = || as_postgres("pgbackrest", &["version"]).trim() < "pgBackRest 2.55";
    if is_installed("pgbackrest") && major_version().is_some_and(|it| it <= 15 || !is_old()) {
        partitioned_table_is_returned_after_failover(Tool::Pgbackrest);
    }
}

#[test]
fn maintenance_is_not_listed_and_bad_input_leaves_replicas_in_service() {
    let schema = "CREATE TABLE t (id int PRIMARY KEY, note text); CREATE INDEX i ON t (note); \
        CREATE TABLE gone (id int); CREATE TABLE twice (id int); INSERT INTO twice VALUES (1)";
    let Some((cluster, leader)) = start(Tool::Script, Spec::steady(), schema) else { return };
    for statement in [
        "VACUUM FULL t",
        "CLUSTER t USING i",
        "REINDEX TABLE t",
        "REINDEX TABLE CONCURRENTLY t",
        "ALTER TABLE t ALTER id TYPE bigint",
        "ALTER TABLE t SET TABLESPACE space",
        "DROP INDEX i",
        "CREATE TEMP TABLE scratch (id int); DROP TABLE scratch",
        "BEGIN; DROP TABLE t; ROLLBACK",
    ] {
        let since = now(&cluster, leader);
        run(&cluster, leader, statement);
        assert_eq!(list(&cluster, leader, &since), Vec::<Value>::new(), "{statement}");
    }
    let since = now(&cluster, leader);
    let refusal = |words: &[&str], wanted: &str| {
        let output = before_drop(&cluster, leader, 1, words);
        assert!(output.contains(wanted), "{output}");
    };
    run(&cluster, leader, "DROP TABLE gone");
    let rest = cluster.nodes[leader].rest();
    assert_eq!(http::post(&rest, "/list-drops", r#"{"since": "soon"}"#).map(|it| it.0), Some(400));
    refusal(
        &["t", "--since", &now(&cluster, leader)],
        "dropped or truncated a table with that name",
    );
    refusal(&["t", "--since", &since, "--database", "nowhere"], "no database named");
    assert_eq!(progress(&cluster, leader), Value::Null, "no restore has started");

    run(&cluster, leader, "DROP TABLE twice; CREATE TABLE twice (id int)");
    run(&cluster, leader, "DROP TABLE twice");
    refusal(&["t'; SELECT 1", "--since", &since], "dropped or truncated a table with that name");
    cluster.wait_settled(120);
    let output = before_drop(&cluster, leader, 0, &["twice", "--since", &since, "-f", "json"]);
    let found = &document(&output)["findings"]["table"];
    assert_eq!((&found["rows"], found["later"].as_array().map(Vec::len)), (&json!(1), Some(1)));
    ctl(&cluster, leader, 0, &["restore", "--cancel", "--force"]);
    cluster.wait_settled(120);

    for dir in [cluster.root().join("archive"), cluster.nodes[leader].data().join("pg_wal")] {
        std::fs::remove_file(dir.join("000000010000000000000001")).ok();
    }
    refusal(&["t", "--since", "1h"], "the WAL covers only the time since");
    let output = ctl(&cluster, leader, 0, &["restore", "--list-drops"]);
    assert!(output.contains("earlier commits could not be searched") && output.contains("OID"));
}

/// The records of both transactions precede the segment at which the search begins.
#[test]
fn long_transactions_are_classified_and_restore_outlives_crash() {
    let schema = "CREATE TABLE emptied AS SELECT 1 AS id; CREATE TABLE rewritten AS SELECT 1 AS id";
    let Some((mut cluster, leader)) = start(Tool::Script, Spec::steady(), schema) else { return };
    run(&cluster, leader, "BEGIN; TRUNCATE emptied; PREPARE TRANSACTION 'a'");
    run(
        &cluster,
        leader,
        "BEGIN; ALTER TABLE rewritten ALTER id TYPE int8; PREPARE TRANSACTION 'b'",
    );
    archive_current_segment(&cluster, leader);
    run(&cluster, leader, "INSERT INTO acked VALUES (1)");
    std::thread::sleep(std::time::Duration::from_secs(31));
    let since = now(&cluster, leader);
    for statement in ["CREATE TABLE a (); CREATE TABLE b ()", "DROP TABLE a", "DROP TABLE b"] {
        run(&cluster, leader, statement);
    }
    run(&cluster, leader, "COMMIT PREPARED 'b'");
    run(&cluster, leader, "COMMIT PREPARED 'a'");
    let listed = list(&cluster, leader, &since);
    assert_eq!((listed.len(), &listed[2]["truncated"][0]["name"]), (3, &json!("public.emptied")));

    let k = cluster.others(leader)[0];
    let body = json!({"action": "restore", "before_drop": "emptied", "since": since, "drain": 0,
        "member": cluster.nodes[k].name});
    let response = http::post(&cluster.nodes[leader].rest(), "/cutover", &body.to_string());
    assert_eq!(response.as_ref().map(|it| it.0), Some(202), "{response:?}");
    wait_until("the first pause", 120, || cluster.nodes[k].log_count("(candidate 1 of") == 1);
    cluster.nodes[k].kill();
    cluster.start(k);
    wait_until("the result", 120, || progress(&cluster, leader)["state"] == "ready");
    assert_eq!(progress(&cluster, leader)["findings"]["table"]["rows"], 1);

    ctl(&cluster, leader, 0, &["restore", "--switch", "--force"]);
    assert_eq!(cluster.nodes[k].sql("SELECT count(*) FROM emptied").as_deref(), Some("1"));
    ctl(&cluster, k, 0, &["restore", "--finish", "--force"]);
    cluster.wait_settled(120);
    let output = ctl(&cluster, k, 0, &["restore", "--list-drops", "--since", &since]);
    assert!(output.contains("switched to other data") && !output.contains("emptied"), "{output}");
}

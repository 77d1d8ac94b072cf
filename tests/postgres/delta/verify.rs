//! Checks a finished copy with PostgreSQL's own tools.
use super::lab::Node;

const DATABASES: &str = "SELECT datname FROM pg_database WHERE datallowconn ORDER BY 1";

const TABLE_HASHES: &str = "
    SELECT format('SELECT %L, count(*), md5(string_agg(t::text, '','' ORDER BY t::text)) FROM %I t',
                  relname, relname)
    FROM pg_class
    WHERE relkind = 'r' AND relpersistence = 'p' AND relnamespace = 'public'::regnamespace
    ORDER BY relname \\gexec";

/// Prints a row, or raises an error, for each corruption in a database, including its catalogs.
const CORRUPTIONS: &str = "
    CREATE EXTENSION amcheck;
    CREATE EXTENSION pg_visibility;
    SELECT 'not all-visible', relname, count(*) FROM pg_class, pg_check_visible(oid)
    WHERE relkind IN ('r', 't') GROUP BY relname;
    SELECT 'not all-frozen', relname, count(*) FROM pg_class, pg_check_frozen(oid)
    WHERE relkind IN ('r', 't') GROUP BY relname;
    SELECT 'no all-visible flag', relname, count(*) FROM pg_class, pg_visibility(oid)
    WHERE relkind IN ('r', 't') AND all_visible AND NOT pd_all_visible GROUP BY relname;
    SELECT count(bt_index_parent_check(oid, heapallindexed => true)) FROM pg_class
    WHERE relkind = 'i' AND relam = (SELECT oid FROM pg_am WHERE amname = 'btree') \\gset
    SELECT :SERVER_VERSION_NUM >= 140000 AS can_verify_heap \\gset
    \\if :can_verify_heap
        SELECT relname, msg FROM pg_class, verify_heapam(oid, check_toast => true)
        WHERE relkind IN ('r', 't');
    \\endif";

/// Starts the copy, lets it catch up with the idle `primary`, promotes it and checks its contents.
/// The copy is stopped afterwards.
#[track_caller]
pub fn assert_correct(copy: &Node, primary: &Node) {
    copy.start_standby("");
    copy.follow(primary);
    copy.catch_up(primary);
    copy.promote();
    assert_same_contents(copy, primary);
}

/// Checks the contents of a promoted copy and stops it.
#[track_caller]
pub fn assert_same_contents(copy: &Node, primary: &Node) {
    let (name, databases) = (&copy.home, primary.sql(DATABASES));
    assert_eq!(copy.sql(DATABASES), databases, "{name:?}");
    for database in databases.lines() {
        assert_eq!(copy.sql_in(database, CORRUPTIONS), "", "{name:?}, database {database}");
        let [found, expected] = [copy, primary].map(|node| node.sql_in(database, TABLE_HASHES));
        assert_eq!(found, expected, "{name:?}, database {database}");
    }
    let unlogged = "INSERT INTO unlogged VALUES (1, ''); SELECT count(*) FROM unlogged";
    assert_eq!(copy.sql(unlogged), "1", "{name:?}: an unlogged table is empty and usable");
    copy.stop();
    if copy.control().checksums {
        copy.run(copy.program("pg_checksums").arg("--check"));
    }
}

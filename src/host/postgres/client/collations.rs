//! Finds the collations that the databases use, and measures how a server sorts text with one.
//!
//! The description of a collation and the hash of its order are stored in the replicated state.
//! Neither [`DESCRIPTIONS`] nor [`STRINGS`] may therefore change its result.
use std::collections::BTreeSet;
use std::time::Duration;

use super::bytes;
use super::session::{Session, literal};
use crate::postgres::{Connection, Server};
use surus_pure::problem::{Problem, problem};

const APPLICATION_NAME: &str = "Surus sort order";

/// Lists the databases that accept sessions, with a text that changes when one is written to. A
/// standby has no statistics of the replayed writes.
const DATABASES: &str = "CASE
        WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()::text
        WHEN NOT current_setting('track_counts')::bool THEN pg_current_wal_lsn()::text
        ELSE (pg_stat_get_db_tuples_inserted(oid) + pg_stat_get_db_tuples_deleted(oid))::text
    END || ' ' || oid
    FROM pg_database WHERE datallowconn AND datconnlimit <> -2
    ORDER BY datname <> current_database(), datistemplate, datname";

/// Selects the collations on which an object depends. pg_depend omits the pinned collations, of
/// which `unicode` uses ICU.
const IS_USED: &str = "oid = ANY (ARRAY(
    SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass
        AND NOT EXISTS (SELECT FROM pg_class c WHERE classid = 'pg_class'::regclass
            AND c.oid = objid AND relpersistence = 't')
    UNION SELECT unnest(indcollation::oid[]) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
        WHERE relpersistence <> 't'
    UNION SELECT unnest(partcollation::oid[]) FROM pg_partitioned_table
    UNION SELECT rngcollation FROM pg_range))";

/// Describes each of the `definitions` whose order depends on the host. The columns of the
/// catalogs differ between the major versions, so they are read from JSON.
const DESCRIPTIONS: &str = "SELECT name, format('%s (%s)', locale, concat_ws(', ',
        CASE provider WHEN 'i' THEN 'icu' ELSE 'libc' END, getdatabaseencoding(),
        CASE WHEN fields->>'collisdeterministic' = 'false' THEN 'nondeterministic' END,
        'rules ' || left(encode(sha256(convert_to(rules, getdatabaseencoding())), 'hex'), 8)))
        AS description
    FROM definitions, LATERAL (SELECT
        coalesce(fields->>'collprovider', fields->>'datlocprovider', 'c') AS provider,
        coalesce(fields->>'colllocale', fields->>'colliculocale', fields->>'collcollate',
            fields->>'datlocale', fields->>'daticulocale', fields->>'datcollate') AS locale,
        coalesce(fields->>'collicurules', fields->>'daticurules') AS rules) parts
    WHERE provider = 'i' OR provider = 'c' AND locale NOT IN ('C', 'POSIX')";

/// Generates the probe strings for the encoding of the database.
///
/// Each character appears alone and before a letter, which shows whether it is a letter of its own.
/// The strings `a?b` show how punctuation is weighted, which glibc 2.28 changed. The pairs of
/// letters show contractions such as `ch`. No character is newer than Unicode 6.0, so that the
/// support of a new Unicode version is no difference.
const STRINGS: &str = "characters(c) AS (
        SELECT chr(n) FROM generate_series(32, 126) n
        UNION ALL SELECT chr(n) FROM generate_series(128, 255) n
            WHERE getdatabaseencoding() ~ '^(LATIN|ISO|WIN|KOI)'
        UNION ALL SELECT convert_from(decode(to_hex(n), 'hex'), getdatabaseencoding())
            FROM unnest(ARRAY[42145, 45217, 53409]) low, generate_series(low, low + 82) n
            WHERE getdatabaseencoding() ~ '^EUC'
        UNION ALL SELECT chr(n) FROM (VALUES (160, 383, 1), (536, 539, 1), (913, 929, 1),
                (931, 974, 1), (1024, 1119, 1), (1488, 1514, 1), (1569, 1594, 1), (1601, 1610, 1),
                (2309, 2361, 2), (3585, 3630, 2), (7840, 7929, 3), (8208, 8230, 1), (8364, 8364, 1),
                (12353, 12435, 3), (12449, 12534, 3), (19968, 40869, 211), (44032, 55203, 223),
                (65281, 65374, 5), (128513, 128528, 3)) ranges(low, high, step),
            generate_series(low, high, step) n WHERE getdatabaseencoding() = 'UTF8'
    ), strings(s) AS (
        SELECT unnest(ARRAY[c, c || 'b']) FROM characters
        UNION ALL SELECT 'a' || c || 'b' FROM characters WHERE octet_length(c) = 1
        UNION ALL SELECT chr(a) || chr(b)
            FROM generate_series(97, 122) a, generate_series(97, 122) b
        UNION ALL SELECT unnest(ARRAY['1-1', '11', '10', '01', '1.5', '1 1', 'a1', 'a2', 'a10',
            'a-', 'a ', 'A B', 'A-b', 'AA', 'Aa', 'aA', 'AB', 'Ch', 'CH',
            'cha', 'dzs', 'lla', 'aaa'])
    )";

impl Server {
    /// Returns the name of each database, and a text that changes when the database is written to.
    /// A name that is not UTF-8 is altered, so that the login to its database fails.
    pub(crate) async fn database_writes(&self) -> Result<Vec<(String, String)>, Problem> {
        let query = format!("SELECT {}, {DATABASES}", bytes::of("datname"));
        let rows = self.session(APPLICATION_NAME).await?.rows(&query).await?;
        let pairs = rows.iter().map(|row| [0, 1].map(|at| row.get(at).unwrap_or_default()));
        Ok(pairs.map(|[name, writes]| (bytes::text(name), writes.to_owned())).collect())
    }
}

/// A new session in one database. An older session may still use a replaced locale.
pub(crate) struct Collations(Session);

impl Collations {
    /// Logs in. The `timeout` applies to the login and to each statement.
    pub(crate) async fn open(
        server: &Connection,
        database: &str,
        timeout: Duration,
    ) -> Result<Collations, Problem> {
        let to = Connection { database: database.into(), ..server.clone() };
        Ok(Collations(Session::open_patiently(&to, APPLICATION_NAME, timeout).await?))
    }

    /// Describes the default collation and those of columns, indexes, partition keys, constraints
    /// and types.
    pub(crate) async fn in_use(&self) -> Result<BTreeSet<String>, Problem> {
        let query = format!("SELECT description FROM ({}) used", described(IS_USED));
        let rows = self.0.rows(&query).await?;
        Ok(rows.iter().filter_map(|row| row.get(0)).map(String::from).collect())
    }

    /// Returns the hash of the order of the collation with this `description`.
    pub(crate) async fn measure(&self, description: &str) -> Result<String, Problem> {
        let (all, wanted) = (described("true"), literal(description));
        let query = format!("SELECT name FROM ({all}) known WHERE description = {wanted} LIMIT 1");
        let name = self.0.value(&query).await?;
        let name = name.ok_or_else(|| problem!("the database has no such collation"))?;
        let query = format!(
            "WITH {STRINGS} SELECT left(encode(sha256(convert_to(
                string_agg(place::text, ',' ORDER BY s COLLATE \"C\"), 'UTF8')), 'hex'), 16)
            FROM (SELECT s, rank() OVER (ORDER BY s COLLATE {name}) AS place FROM strings) ranked"
        );
        self.0.value(&query).await?.ok_or_else(|| problem!("the query returned no hash"))
    }
}

/// Returns the query for the quoted name and the description of the database's default collation,
/// and of the collations that meet `condition`.
fn described(condition: &str) -> String {
    format!(
        "WITH definitions(name, fields) AS (
            SELECT '\"default\"'::text, to_jsonb(d) - 'datacl' FROM pg_database d
                WHERE datname = current_database()
            UNION ALL
            SELECT format('%s.%I', collnamespace::regnamespace, collname), to_jsonb(k)
                FROM pg_collation k WHERE {condition}
                AND collencoding IN (-1, pg_char_to_encoding(getdatabaseencoding()))
                AND NOT pg_is_other_temp_schema(collnamespace)
        ) {DESCRIPTIONS}"
    )
}

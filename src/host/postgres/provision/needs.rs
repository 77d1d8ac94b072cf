//! Queries a running server for what its cluster needs from a host.
use std::path::{Path, PathBuf};

use crate::postgres::client::bytes;
use crate::postgres::client::session::{Session, literal};
use surus_pure::doctor::next_start::files::{BadFile, Defect};
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::problem::Problem;

/// Lists the last entry of each setting in the configuration files, because that entry takes
/// effect at the next start.
const SETTINGS_QUERY: &str = "SELECT DISTINCT ON (1) pg_catalog.lower(name), setting, sourcefile,
        pg_catalog.current_setting('data_directory')
    FROM pg_catalog.pg_file_settings WHERE name IS NOT NULL ORDER BY 1, seqno DESC";
/// Lists the C library locales that PostgreSQL selects when a client connects to a database.
const LOCALES_QUERY: &str = "SELECT locale, pg_catalog.string_agg(datname, ', ' ORDER BY datname)
    FROM pg_catalog.pg_database, LATERAL (SELECT datcollate::text UNION SELECT datctype::text)
        AS used(locale)
    WHERE datallowconn GROUP BY 1 ORDER BY 1";
/// Selects the entries `name` of the directory `path` that the tools read, except relation files.
const IS_CHECKED: &str = "name !~ '^pgsql_tmp'
    AND path !~ '^[.]/pg_(dynshmem|notify|replslot|serial|snapshots|stat_tmp|subtrans)$'
    AND NOT (path ~ '^[.]/(global|(base|pg_tblspc/.*/.*)/[0-9]+)$'
        AND name ~ '^t?[0-9_]+(fsm|vm|init)?[.0-9]*$')";
/// The search ends after this many entries, each of which causes errors in the server's log.
const UNREADABLE_MAX: usize = 6;
/// The SQLSTATE of a file access that failed with an unusual error, such as ENXIO for a socket.
const INTERNAL_ERROR: &str = "XX000";
/// The SQLSTATE of a file access that failed with EACCES.
const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// What a cluster needs from the host that runs it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Needs {
    /// The settings for the next start, by lowercase name.
    pub(crate) settings: Parameters,
    /// Each database locale, with the names of the databases that use it.
    pub(crate) locales: Vec<(String, String)>,
}

impl Needs {
    /// Queries a server. A setting is included if `applies` accepts the path of its file, which is
    /// relative if the file is in the data directory.
    pub(crate) async fn query(
        session: &Session,
        applies: impl Fn(&Path) -> bool,
    ) -> Result<Needs, Problem> {
        let mut needs = Needs::default();
        for [name, value, file, data_dir] in texts(session, SETTINGS_QUERY).await? {
            let file = PathBuf::from(file);
            if applies(file.strip_prefix(data_dir).unwrap_or(&file)) {
                needs.settings.insert(name, value);
            }
        }
        let locales = texts(session, LOCALES_QUERY).await?;
        needs.locales.extend(locales.into_iter().map(|[locale, databases]| (locale, databases)));
        Ok(needs)
    }
}

/// The tool for which a source's files are checked.
#[derive(Clone, Copy)]
pub(crate) enum Reader {
    Copy,
    Rewind { reads_empty_files: bool },
}

/// Returns entries of a server's data directory that the server cannot read, such as `lost+found`
/// or a file that root has saved there. Only the functions that pg_rewind needs are used.
///
/// One query opens all files below a path. Its error has no field for the name of the file, so the
/// search descends into each directory whose query fails.
pub(crate) async fn unreadable_entries(
    session: &Session,
    reader: Reader,
) -> Result<Vec<BadFile>, Problem> {
    let is_opened = match reader {
        // An empty entry may be a FIFO, which a copy skips, and which would block the query.
        Reader::Copy => "size > 0 OR path !~ '^[.]/(pg_)?log/'",
        Reader::Rewind { reads_empty_files: true } => "true",
        Reader::Rewind { reads_empty_files: false } => "size > 0",
    };
    let children = format!("pg_catalog.pg_ls_dir(path, true, false) name WHERE {IS_CHECKED}");
    let open_all = async |path: &str| {
        let query = format!(
            "WITH RECURSIVE entry(path, size, isdir) AS (
                SELECT {0}::text, size, isdir FROM pg_catalog.pg_stat_file({0}, true)
                UNION ALL
                SELECT child, stat.size, stat.isdir
                FROM (SELECT path || '/' || name AS child FROM entry, {children} AND isdir) listed,
                    pg_catalog.pg_stat_file(child, true) stat)
            SELECT pg_catalog.count(pg_catalog.pg_read_binary_file(path, 0, 0, true))
            FROM entry WHERE NOT isdir AND ({is_opened})",
            literal(path)
        );
        session.run(&query).await
    };
    // A missing privilege for one of the functions has the same SQLSTATE as EACCES.
    open_all("./PG_VERSION").await?;
    let (mut found, mut pending) = (Vec::new(), vec![String::from(".")]);
    while let Some(path) = pending.pop().filter(|_| found.len() < UNREADABLE_MAX) {
        let Err(problem) = open_all(&path).await else { continue };
        let defect = match problem.sqlstate() {
            Some(INSUFFICIENT_PRIVILEGE) => Defect::Unreadable,
            Some(INTERNAL_ERROR) => Defect::Special,
            _ => return Err(problem),
        };
        let parent = format!("(VALUES ({}::text)) parent(path)", literal(&path));
        let list = format!("SELECT path || '/' || name FROM {parent}, {children} ORDER BY 1 DESC");
        match texts(session, &list).await {
            Ok(rows) => pending.extend(rows.into_iter().map(|[child]| child)),
            // The path is a file, or a directory that cannot be listed.
            Err(problem) if problem.is_of_class(&["22", "42", "XX"]) => {
                found.push(BadFile { path: path.trim_start_matches("./").into(), defect })
            }
            Err(problem) => return Err(problem),
        }
    }
    Ok(found)
}

/// Returns true if a server's data directory has an entry with this relative path.
pub(crate) async fn has_entry(session: &Session, path: &str) -> Result<bool, Problem> {
    let query = format!("SELECT size FROM pg_catalog.pg_stat_file({}, true)", literal(path));
    Ok(session.value(&query).await?.is_some())
}

/// Returns the rows of a query that have no NULL in their `N` columns. The values need not be UTF-8.
async fn texts<const N: usize>(session: &Session, sql: &str) -> Result<Vec<[String; N]>, Problem> {
    let names: [String; N] = std::array::from_fn(|at| format!("c{at}"));
    let (values, names) = (names.each_ref().map(|it| bytes::of(it)).join(", "), names.join(", "));
    let query = format!("SET LOCAL bytea_output = hex; SELECT {values} FROM ({sql}) q({names})");
    let rows = session.rows(&query).await?;
    let complete = rows.iter().filter_map(|row| {
        let cells = (0..N).map(|at| row.try_get(at).ok()?.map(bytes::text));
        <[String; N]>::try_from(cells.collect::<Option<Vec<_>>>()?).ok()
    });
    Ok(complete.collect())
}

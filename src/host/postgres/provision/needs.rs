//! Queries a running server for what its cluster needs from a host.
use std::path::{Path, PathBuf};

use crate::postgres::client::session::{Session, literal};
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
/// Lists the entries of the data directory that PostgreSQL may not have created.
const ENTRIES_QUERY: &str = "SELECT name, (pg_catalog.pg_stat_file('./' || name, true)).isdir
    FROM pg_catalog.pg_ls_dir('.') name WHERE name !~ '^(pg_[a-z_]+|pgsql_tmp.*|base|global)$'";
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

/// Returns the entries at the top of a server's data directory that the server cannot read, such as
/// `lost+found` or a file that root has saved there. A base backup fails when it reaches one.
pub(crate) async fn unreadable_entries(session: &Session) -> Result<Vec<String>, Problem> {
    let mut found = Vec::new();
    for [name, is_dir] in texts(session, ENTRIES_QUERY).await? {
        let path = literal(&format!("./{name}"));
        let read = match is_dir.as_str() {
            "t" => format!("SELECT pg_catalog.count(*) FROM pg_catalog.pg_ls_dir({path})"),
            _ => format!("SELECT pg_catalog.pg_read_binary_file({path}, 0, 0, true)"),
        };
        if session.run(&read).await.is_err_and(|it| it.sqlstate() == Some(INSUFFICIENT_PRIVILEGE)) {
            found.push(name);
        }
    }
    Ok(found)
}

/// Returns the rows of a query that have no NULL in their first `N` columns.
async fn texts<const N: usize>(session: &Session, sql: &str) -> Result<Vec<[String; N]>, Problem> {
    let rows = session.rows(sql).await?;
    let complete = rows.iter().filter_map(|row| {
        let cells = (0..N).map(|at| Some(row.try_get(at).ok()??.to_owned()));
        <[String; N]>::try_from(cells.collect::<Option<Vec<_>>>()?).ok()
    });
    Ok(complete.collect())
}

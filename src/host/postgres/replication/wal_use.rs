//! Finds out what occupies pg_wal on a running server, apart from replication slots.
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::slots::retention::{WalSettings, WalUse};
use surus_pure::problem::{Problem, ResultExt};

/// `.ready` files retain WAL only on a server that archives. `summarize_wal` exists since version 17.
const SETTINGS_QUERY: &str = "SELECT \
    pg_catalog.pg_size_bytes(pg_catalog.current_setting('wal_segment_size')), \
    pg_catalog.pg_size_bytes(pg_catalog.current_setting('wal_keep_size')), \
    CASE pg_catalog.current_setting('archive_mode') WHEN 'off' THEN false WHEN 'always' THEN true \
    ELSE NOT pg_catalog.pg_is_in_recovery() END, \
    pg_catalog.current_setting('summarize_wal', true)";
const SUMMARIZED_QUERY: &str =
    "SELECT summarized_lsn FROM pg_catalog.pg_get_wal_summarizer_state()";

impl Server {
    /// Returns the use of pg_wal on the server that has just reported `sql`.
    pub(crate) async fn wal_use(&self, sql: &SqlFacts) -> Result<WalUse, Problem> {
        let session = self.session("Surus slots").await?;
        let rows = session.rows(SETTINGS_QUERY).await?;
        let row = rows.first().ok_or("PostgreSQL did not report its WAL settings")?;
        let bytes = |at: usize| {
            row.get(at).unwrap_or_default().parse::<u64>().context("invalid WAL setting")
        };
        let summarized = match row.get(3) {
            Some("on") => session.value(SUMMARIZED_QUERY).await?.and_then(|lsn| lsn.parse().ok()),
            _ => None,
        };
        let settings = WalSettings { segment_bytes: bytes(0)?, keep_bytes: bytes(1)?, summarized };
        let (server, sql, archives) = (self.clone(), sql.clone(), row.get(2) == Some("t"));
        blocking(move || {
            let paths = server.files().entries(&server.data_dir.join("pg_wal"))?;
            let names = paths.iter().filter_map(|path| path.file_name()?.to_str());
            let waiting = if archives { server.wal().waiting_for_archive()? } else { Vec::new() };
            Ok(WalUse::of(&sql, settings, names, &waiting))
        })
        .await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::{server_with_row, write_segment};
    use surus_pure::postgres::wal::lsn::Lsn;

    const SEGMENT: u64 = 16 << 20;

    /// A slot is dropped only if none of these amounts explains the shortage of space.
    #[tokio::test]
    async fn every_other_user_of_pg_wal_is_measured() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut server = Server::example(dir.path());
        let ready = format!("{}.ready", write_segment(&server, 1));
        std::fs::write(server.wal().status_dir().join(ready), "").expect("written");
        write_segment(&server, 9);
        let end = Lsn(5 * SEGMENT + 40);
        let sql = SqlFacts { timeline: 1, redo_lsn: end, flush_lsn: end, ..SqlFacts::default() };
        for (archives, summarizes, unarchived, unsummarized) in
            [("t", "off", SEGMENT, 0), ("f", "on", 0, 40)]
        {
            server.connection =
                server_with_row(move |query| match query.contains(SUMMARIZED_QUERY) {
                    true => vec!["0/5000000".into()],
                    false => {
                        vec![SEGMENT.to_string(), "700".into(), archives.into(), summarizes.into()]
                    }
                })
                .await;
            let expected = WalUse { unarchived, kept: 700, unsummarized, recycled: SEGMENT };
            assert_eq!(server.wal_use(&sql).await, Ok(expected));
        }
    }
}

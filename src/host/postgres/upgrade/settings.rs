//! Reads the properties of the old cluster that the new one must share.
use serde::Deserialize;
use surus_pure::postgres::guc::settings::{Parameters, conf_settings, default_origin_limit};
use surus_pure::postgres::version::Version;
use surus_pure::problem::{Problem, ResultExt};

use crate::postgres::Server;

/// The row of template0 is converted to JSON, because its columns depend on the version.
const QUERY: &str = "SELECT pg_catalog.json_build_object(\
    'superuser', pg_catalog.pg_get_userbyid(10), \
    'encoding', pg_catalog.pg_encoding_to_char(d.encoding), \
    'template', pg_catalog.to_json(d), \
    'has_checksums', pg_catalog.current_setting('data_checksums')::bool, \
    'has_group_access', pg_catalog.current_setting('data_directory_mode') = '0750', \
    'segment_bytes', pg_catalog.pg_size_bytes(pg_catalog.current_setting('wal_segment_size')), \
    'parameters', (SELECT pg_catalog.json_object_agg(name, setting) FROM pg_catalog.pg_settings \
        WHERE name IN ('shared_preload_libraries', 'dynamic_library_path', 'wal_level', \
        'max_locks_per_transaction', 'max_replication_slots', 'max_connections', \
        'max_wal_senders', 'max_prepared_transactions', 'max_active_replication_origins'))) \
    FROM pg_catalog.pg_database d WHERE datname = 'template0'";

#[derive(Deserialize)]
pub(super) struct Settings {
    /// The role that initdb created.
    pub(super) superuser: String,
    encoding: String,
    template: Template,
    has_checksums: bool,
    has_group_access: bool,
    segment_bytes: u64,
    /// The parameters that a server needs in order to restore the schema, and those that the
    /// control file records as lower bounds for a standby.
    parameters: Parameters,
}

#[derive(Deserialize)]
struct Template {
    datcollate: String,
    datctype: String,
    datlocprovider: Option<char>,
    #[serde(default, alias = "daticulocale")]
    datlocale: Option<String>,
}

pub(super) async fn read(server: &Server) -> Result<Settings, Problem> {
    let text = server.session("Surus upgrade").await?.value(QUERY).await?.unwrap_or_default();
    serde_json::from_str(&text).context("could not read the properties of template0")
}

impl Settings {
    pub(super) fn initdb_arguments(&self, major: u32) -> Vec<String> {
        let Template { datcollate, datctype, datlocprovider, datlocale } = &self.template;
        let mut arguments = vec![
            format!("--username={}", self.superuser),
            format!("--encoding={}", self.encoding),
            format!("--lc-collate={datcollate}"),
            format!("--lc-ctype={datctype}"),
            format!("--wal-segsize={}", self.segment_bytes >> 20),
        ];
        let provider = match datlocprovider {
            Some('i') => Some("icu"),
            Some('b') => Some("builtin"),
            _ => None,
        };
        if let Some((name, locale)) = provider.zip(datlocale.as_ref()) {
            arguments
                .extend([format!("--locale-provider={name}"), format!("--{name}-locale={locale}")]);
        }
        match self.has_checksums {
            true => arguments.push("--data-checksums".into()),
            // PostgreSQL 18 enables them by default.
            false => arguments.extend((major >= 18).then(|| "--no-data-checksums".into())),
        }
        arguments.extend(self.has_group_access.then(|| "--allow-group-access".into()));
        arguments
    }

    pub(super) fn conf_text(&self, major: u32) -> String {
        let default = default_origin_limit(Version::major_release(major), &self.parameters, 0);
        conf_settings(&default.into_iter().chain(self.parameters.clone()).collect())
    }
}

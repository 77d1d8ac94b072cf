//! Collects facts for `doctor` from the running PostgreSQL and its files.
use crate::node::NodeContext;
use crate::postgres::Server;
use crate::postgres::client::bytes;
use crate::postgres::client::hba_rules;
use surus_pure::config::{PostgresSettings, overridden};
use surus_pure::doctor::Finding;
use surus_pure::doctor::failures::translated_log;
use surus_pure::doctor::next_start::{ignored_setting, invalid_hba, unchecked};
use surus_pure::postgres::guc::inherited::Setting;
use surus_pure::postgres::guc::overrides::overrides;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::postgres::version::{Feature, Version};
use surus_pure::problem::Problem;

/// Queries the WAL file that last failed to archive. A standby is skipped unless it archives
/// itself, because it keeps the statistics from its time as leader.
///
/// A file that Surus has offered or withdrawn blocks nothing, so its failure is skipped. Only
/// PostgreSQL's own status files are empty.
const REFUSED_WAL: &str = "SELECT last_failed_wal FROM pg_catalog.pg_stat_archiver
    WHERE last_failed_time > coalesce(last_archived_time, '-infinity')
    AND 0 = (pg_catalog.pg_stat_file(
        'pg_wal/archive_status/' || last_failed_wal || '.ready', true)).size
    AND (pg_catalog.current_setting('archive_mode') = 'always'
        OR pg_catalog.current_setting('archive_mode') = 'on' AND NOT pg_catalog.pg_is_in_recovery())";

/// Queries the databases that were created with a different collation version than this host has.
const OTHER_COLLATIONS: &str = "SELECT pg_catalog.string_agg(datname, ', ' ORDER BY datname)
    FROM pg_catalog.pg_database WHERE datallowconn
    AND datcollversion <> pg_catalog.pg_database_collation_actual_version(oid)";

/// Lists the rules that admit clients without authentication, including rules in included files.
const TRUST_RULES: &str = "SELECT pg_catalog.string_agg(pg_catalog.concat_ws(' ', type,
        pg_catalog.array_to_string(database, ','), pg_catalog.array_to_string(user_name, ','),
        address, '(line ' || line_number || ')'), '; ')
    FROM pg_catalog.pg_hba_file_rules WHERE auth_method = 'trust'";

/// The query results; empty while PostgreSQL is not running.
#[derive(Default)]
pub struct ServerFacts {
    /// Name of the WAL file that last failed to archive; `None` if archiving has succeeded since.
    pub refused_wal: Option<String>,
    /// The databases created with a different collation version; `None` if there are none.
    pub other_collations: Option<String>,
    /// Parameters of the dynamic configuration that are overridden on this node, each with the
    /// location of the effective value.
    pub overridden: Vec<String>,
    /// The `trust` rules, which are empty if there are none, or the error of their query.
    pub trust_rules: Option<Result<String, String>>,
    /// Invalid rules, ignored settings, and the checks that could not be run.
    pub findings: Vec<Finding>,
}

/// Queries the server if it is running.
pub async fn query_server_facts(context: &NodeContext, running: Option<&Server>) -> ServerFacts {
    let Some(server) = running else { return ServerFacts::default() };
    let mut facts = ServerFacts::default();
    if let Err(problem) = facts.query(context, server).await {
        facts.findings.push(unchecked("the running server", problem));
    }
    if let Err(problem) = facts.compare_settings(context, server).await {
        facts.findings.push(unchecked("the settings of ALTER SYSTEM", problem));
    }
    facts
}

impl ServerFacts {
    async fn query(&mut self, context: &NodeContext, server: &Server) -> Result<(), Problem> {
        let version = context.seen.borrow().server.sql.as_ref().map_or(0, |sql| sql.server_version);
        let session = server.session("Surus doctor").await?;
        let mut value = async |subject: &str, query: &str| {
            bytes::value(&session, query).await.unwrap_or_else(|problem| {
                self.findings.push(unchecked(subject, problem));
                None
            })
        };
        let refused_wal = value("WAL archiving", REFUSED_WAL).await;
        let other_collations = match Version(version).has(Feature::DATABASE_COLLATION_VERSION) {
            true => value("the collation versions", OTHER_COLLATIONS).await,
            false => None,
        };
        let locale = value("lc_messages", "SELECT pg_catalog.current_setting('lc_messages')").await;
        self.findings.extend(locale.as_deref().and_then(translated_log));
        (self.refused_wal, self.other_collations) = (refused_wal, other_collations);
        match hba_rules::invalid_at_next_start(&session, &context.settings()).await {
            Ok(rules) if rules.is_empty() => {}
            Ok(rules) => {
                let lines: Vec<String> = rules.into_iter().map(|rule| rule.line).collect();
                self.findings.push(invalid_hba(&lines.join(", ")));
            }
            Err(problem) => self.findings.push(unchecked("pg_hba.conf", problem)),
        }
        let rules = bytes::value(&session, TRUST_RULES).await;
        self.trust_rules = Some(rules.map(Option::unwrap_or_default).map_err(String::from));
        Ok(())
    }

    /// Finds the values of ALTER SYSTEM that override the dynamic configuration, and those that the
    /// postmaster's command line overrides.
    async fn compare_settings(
        &mut self,
        context: &NodeContext,
        server: &Server,
    ) -> Result<(), Problem> {
        let auto_conf = server.auto_conf().await?;
        self.overridden = overridden(&context.postgresql()?, &context.dynamic(), &auto_conf);
        let (mut used, mut altered) = (Parameters::new(), Vec::new());
        for argument in &context.seen.borrow().settings.arguments {
            if let Some((name, value)) = argument.trim_start_matches("--").split_once('=')
                && let Some(given) = setting_in(&auto_conf, name)
            {
                used.insert(name.into(), value.into());
                altered.push(Setting {
                    name: name.into(),
                    value: given,
                    is_auto: true,
                    ..Setting::default()
                });
            }
        }
        let ignored = overrides(&used, &PostgresSettings::default(), &altered);
        self.findings.extend(ignored.iter().map(|it| ignored_setting(&it.name, &it.message)));
        Ok(())
    }
}

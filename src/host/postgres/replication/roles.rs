//! Creates or alters the roles for replication and pg_rewind, without logging their passwords.
use std::num::NonZeroU32;

use postgres_protocol::password;

use super::scram;
use crate::postgres::Server;
use crate::postgres::client::session::{Session, identifier, literal};
use surus_pure::config::Secret;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::version::Feature;
use surus_pure::problem::{Problem, ResultExt};

/// The desired state of a role.
#[derive(Clone, Debug)]
pub struct Role {
    /// Name of the role, which must not be empty.
    pub name: String,
    /// Password to set, or `None` to leave it unchanged.
    pub password: Option<Secret>,
    /// Kind of role, which determines its attributes and grants.
    pub kind: RoleKind,
}

/// Purpose of a role, which determines its attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleKind {
    Superuser,
    Replication,
    /// LOGIN, and EXECUTE on the functions that pg_rewind calls.
    Rewind,
}

/// The form in which the server stores passwords.
#[derive(Clone, Copy)]
enum Hashing {
    Md5,
    Scram { iterations: NonZeroU32 },
}

/// Returns whether a role has an expiry date, or no row. The role's name must be appended.
const EXPIRES_QUERY: &str =
    "SELECT rolvaliduntil IS NOT NULL FROM pg_catalog.pg_roles WHERE rolname =";

/// Returns NULL before PostgreSQL 16.
const ITERATIONS_QUERY: &str = "SELECT pg_catalog.current_setting('scram_iterations', true)";

/// Settings that keep this session's statements out of logs and statistics views, and prevent it
/// from waiting for standbys.
const DISABLE_LOGGING: &str = "SET log_statement TO none; SET log_min_duration_statement TO -1; \
    SET log_min_duration_sample TO -1; SET log_duration TO off; \
    SET log_min_error_statement TO panic; SET track_activities TO off; \
    SET pg_stat_statements.track_utility TO off; SET pgaudit.log TO none; \
    SET synchronous_commit TO local";

/// Makes a failed statement end single-user mode with an error, without printing the statement.
const SINGLE_USER_OPTIONS: [&str; 2] = ["--exit_on_error=on", "--log_min_error_statement=panic"];

/// Functions that pg_rewind calls on its source.
const REWIND_FUNCTIONS: [&str; 4] = [
    "pg_ls_dir(text, boolean, boolean)",
    "pg_stat_file(text, boolean)",
    "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)",
];

impl Server {
    /// Creates or alters each role in order. Only password verifiers are sent to the server.
    ///
    /// The roles named in `scram` get a SCRAM verifier even if `password_encryption` is `md5`.
    pub async fn create_roles(&self, roles: &[Role], scram: &[String]) -> Result<(), Problem> {
        // Retry, so that one slow login does not abandon a restore that may have taken hours.
        let session = Session::open_with_retries(&self.connection, "Surus roles").await?;
        session.run(DISABLE_LOGGING).await?;
        let md5 = session.value("SHOW password_encryption").await?.as_deref() == Some("md5");
        let iterations = scram::iterations(session.value(ITERATIONS_QUERY).await?.as_deref());
        for role in roles {
            let hashing = match md5 && !scram.contains(&role.name) {
                true => Hashing::Md5,
                false => Hashing::Scram { iterations },
            };
            create_or_alter(&session, role, hashing)
                .await
                .context(format_args!("role `{}`", role.name))?;
        }
        Ok(())
    }

    /// Stores the superuser's password as a SCRAM verifier if initdb has stored it as an MD5 hash.
    /// This uses single-user mode, because no login may be possible before the change.
    pub(crate) async fn replace_md5_of_initdb(&self, password: &Secret) -> Result<(), Problem> {
        let conf = self.files().read(&self.data_dir.join("postgresql.conf"))?.unwrap_or_default();
        let is_md5 = match setting_in(&conf, "password_encryption") {
            Some(setting) => setting == "md5",
            None => !self.version().await?.has(Feature::SCRAM_BY_DEFAULT),
        };
        if !is_md5 {
            return Ok(());
        }
        let verifier = literal(&scram::verifier(&password.0, scram::ITERATIONS_DEFAULT)?);
        let postgres = self.tool("postgres").with_account_name().args(["--single", "-D"]);
        let postgres = postgres.arg(&self.data_dir).args(SINGLE_USER_OPTIONS).arg("template1");
        let result = postgres.input(&format!("ALTER ROLE CURRENT_USER PASSWORD {verifier}\n"))?;
        result.run().await.context("could not set the superuser's password").map(drop)
    }
}

/// Returns the statements that give the role `name` the privileges that pg_rewind needs in the
/// session's database. A role that does not exist needs all that PUBLIC lacks.
pub(crate) async fn missing_rewind_grants(
    session: &Session,
    name: &str,
) -> Result<Vec<String>, Problem> {
    let (role, to) = (literal(name), identifier(name));
    let role = format!(
        "coalesce((SELECT rolname FROM pg_catalog.pg_roles WHERE rolname = {role}), \
         'public')"
    );
    let may_execute = REWIND_FUNCTIONS.map(|function| {
        format!("pg_catalog.has_function_privilege({role}, 'pg_catalog.{function}', 'EXECUTE')")
    });
    let may = |privilege| {
        format!(
            "pg_catalog.has_database_privilege({role}, pg_catalog.current_database(), \
             '{privilege}')"
        )
    };
    // pg_rewind creates a temporary table before PostgreSQL 14.
    let query = format!(
        "SELECT pg_catalog.current_database(), {}, {} OR \
         pg_catalog.current_setting('server_version_num')::int >= 140000, {}",
        may("CONNECT"),
        may("TEMPORARY"),
        may_execute.join(", ")
    );
    let rows = session.rows(&query).await?;
    let row = rows.first().ok_or("the query of the role's privileges returned no row")?;
    let missing = |names: &[&str], first_column: usize| {
        let lacking = names.iter().zip(first_column..).filter(|(_, at)| row.get(*at) != Some("t"));
        Some(lacking.map(|(name, _)| *name).collect::<Vec<_>>().join(", "))
            .filter(|it| !it.is_empty())
    };
    let database = identifier(row.get(0_usize).unwrap_or_default());
    let on_database = missing(&["CONNECT", "TEMPORARY"], 1)
        .map(|privileges| format!("GRANT {privileges} ON DATABASE {database} TO {to}"));
    let on_functions = missing(&REWIND_FUNCTIONS, 3)
        .map(|functions| format!("GRANT EXECUTE ON FUNCTION {functions} TO {to}"));
    Ok(on_database.into_iter().chain(on_functions).collect())
}

async fn create_or_alter(session: &Session, role: &Role, hashing: Hashing) -> Result<(), Problem> {
    if role.name.is_empty() {
        return Err("the role name is empty; set `username` in postgresql.authentication".into());
    }
    let found = session.value(&format!("{EXPIRES_QUERY} {}", literal(&role.name))).await?;
    let verb = if found.is_some() { "ALTER" } else { "CREATE" };
    // The expiry date of a restored role belongs to its previous password.
    let expiry = if found.as_deref() == Some("t") { " VALID UNTIL 'infinity'" } else { "" };
    session.run(&(statement(verb, role, hashing)? + expiry)).await?;
    if role.kind == RoleKind::Rewind {
        for function in REWIND_FUNCTIONS {
            let to = identifier(&role.name);
            session
                .run(&format!("GRANT EXECUTE ON FUNCTION pg_catalog.{function} TO {to}"))
                .await?;
        }
    }
    Ok(())
}

fn statement(verb: &str, role: &Role, hashing: Hashing) -> Result<String, Problem> {
    let attributes = match role.kind {
        RoleKind::Superuser => "SUPERUSER LOGIN",
        RoleKind::Replication => "REPLICATION LOGIN",
        RoleKind::Rewind => "LOGIN",
    };
    let verifier = role.password.as_ref().map(|secret| match hashing {
        Hashing::Md5 => Ok(password::md5(secret.0.as_bytes(), &role.name)),
        Hashing::Scram { iterations } => scram::verifier(&secret.0, iterations),
    });
    let secret = verifier.transpose()?.map(|verifier| format!(" PASSWORD {}", literal(&verifier)));
    let name = identifier(&role.name);
    Ok(format!("{verb} ROLE {name} WITH {attributes}{}", secret.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::server_with_row;

    /// PostgreSQL logs a failed statement, including the password verifier.
    /// Spec: QC-24.
    #[tokio::test]
    async fn statement_logging_is_disabled_before_passwords_are_sent() {
        let dir = tempfile::tempdir().expect("a directory");
        let (sender, queries) = std::sync::mpsc::channel();
        let connection = server_with_row(move |query| {
            sender.send(query.to_owned()).ok();
            vec![String::new()]
        });
        let server = Server { connection: connection.await, ..Server::example(dir.path()) };
        let (name, password) = (String::from("rep"), Some(Secret("hunter2".into())));
        let role = Role { name, password, kind: RoleKind::Replication };
        server.create_roles(&[role], &[]).await.expect("the server responds");
        let queries: Vec<String> = queries.try_iter().collect();
        let first = |text: &str| queries.iter().position(|query| query.contains(text));
        let quiet =
            first("log_min_error_statement TO panic").expect("statement logging is disabled");
        assert!(
            first("synchronous_commit TO local").is_some(),
            "the session would wait for a standby"
        );
        assert!(first("PASSWORD").is_some_and(|sends| quiet < sends), "{queries:?}");
    }

    #[tokio::test]
    async fn verifier_has_the_iteration_count_of_the_server() {
        let dir = tempfile::tempdir().expect("a directory");
        let (sender, queries) = std::sync::mpsc::channel();
        let connection = server_with_row(move |query| {
            sender.send(query.to_owned()).ok();
            vec![if query.contains("scram_iterations") { "5000" } else { "" }.to_owned()]
        });
        let server = Server { connection: connection.await, ..Server::example(dir.path()) };
        let (name, password) = (String::from("rep"), Some(Secret("hunter2".into())));
        let role = Role { name, password, kind: RoleKind::Replication };
        let superuser = Role { kind: RoleKind::Superuser, ..role.clone() };
        server.create_roles(&[role, superuser], &[]).await.expect("the server responds");
        let verifiers = queries.try_iter().filter(|query| query.contains("SCRAM-SHA-256$5000:"));
        assert_eq!(verifiers.count(), 2);
    }

    /// Spec: P-2.
    #[test]
    fn passwords_are_not_in_the_statement() {
        let role = Role {
            name: "rep\"l".into(),
            password: Some(Secret("hunter2".into())),
            kind: RoleKind::Replication,
        };
        let hashing = Hashing::Scram { iterations: scram::iterations(None) };
        let text = statement("CREATE", &role, hashing).expect("a statement");
        assert!(text.starts_with("CREATE ROLE \"rep\"\"l\" WITH REPLICATION LOGIN PASSWORD"));
        assert!(text.contains("SCRAM-SHA-256$") && !text.contains("hunter2"));
        let hash = "'md5b22df6b22021bb8a6746804cb4c055bf'"; // MD5 of `hunter2` and the role name
        assert!(statement("ALTER", &role, Hashing::Md5).is_ok_and(|text| text.contains(hash)));
    }
}

//! `query`: runs an SQL statement on one member, selected by name or role.
mod login;

use serde_json::{Number, Value};
use tokio_postgres::types::Type;

use super::list;
use crate::ctl::args::{Format, Query, RoleChoice};
use crate::ctl::client::Client;
use crate::ctl::render::escape::record;
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::select::{self, Member};
use crate::ctl::{Outcome, input};
use login::Login;
use surus_host::postgres::client::session::{CONNECT_TIMEOUT, Session, Table};
use surus_pure::config::value::scalar::python_text;
use surus_pure::problem::{Problem, ResultExt};

/// The session's `application_name`, the same as patronictl's.
const APPLICATION: &str = "Patroni ctl";

/// Runs the statement once or repeatedly. As in patronictl, a failure is printed as a row.
pub fn query(client: &Client, task: &Query) -> Outcome {
    let sql = match (&task.command, &task.file) {
        (Some(_), Some(_)) => {
            return Err("--file and --command are mutually exclusive options".into());
        }
        (None, None) => return Err("You need to specify either --command or --file".into()),
        (Some(sql), None) => sql.clone(),
        (None, Some(path)) => input::read_text(path).context("--file")?,
    };
    if task.role.is_some() && task.member.is_some() {
        return Err("--role and --member are mutually exclusive options".into());
    }
    let login = Login::of(task)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("could not start the async runtime: {error}"))?;
    let mut cached = None;
    loop {
        let answer = runtime.block_on(execute(client, task, &login, &sql, &mut cached))?;
        let row = |text: &str| line(&format!("{}{}{text}", list::now_s(), task.delimiter));
        match answer {
            Ok(Some(table)) => table::verbatim_line(&format_table(task, &table)),
            // Patroni's driver reports an error when fetching from a statement that returns no
            // rows. The statement itself has succeeded.
            Ok(None) => row("ERROR, SQLSTATE: no results to fetch"),
            Err(text) => {
                table::record_failure();
                row(&text);
            }
        }
        let Some(interval) = task.watch.every() else { return Ok(()) };
        std::thread::sleep(interval);
    }
}

/// A member name and an open session to that member.
type MemberSession = (String, Session);

/// Runs the statement. Returns its result (`None` if it returns no rows) or the failure in
/// patronictl's wording. Unless the statement fails, the session is cached for the next run.
async fn execute(
    client: &Client,
    task: &Query,
    login: &Login,
    sql: &str,
    cached: &mut Option<MemberSession>,
) -> Outcome<Result<Option<Table>, String>> {
    let (_, body) = select::cluster(client, task.cluster.as_deref())?;
    let Some(open) = session(&select::all(&body), task, login, cached.take()).await else {
        return Ok(Err(format!("No connection {}is available", describe_target(task))));
    };
    let table = open.1.table(sql).await;
    *cached = table.is_ok().then_some(open);
    Ok(table.map_err(|problem| format!("ERROR, SQLSTATE: {}", sqlstate_of(&problem))))
}

fn describe_target(task: &Query) -> String {
    match (&task.member, task.role) {
        (Some(name), _) => format!("to member {name} "),
        (None, Some(role)) => format!("to role {} ", select::role_name(role)),
        (None, None) => String::new(),
    }
}

fn sqlstate_of(problem: &Problem) -> String {
    problem.sqlstate().map_or_else(|| problem.to_string(), str::to_owned)
}

/// Returns a session to the first matching member that responds and whose recovery state matches
/// its role. Reuses the cached session if its member still qualifies. If no connection succeeds,
/// the reasons go to standard error, because patronictl's output, which scripts parse, omits them.
async fn session(
    all: &[Member],
    task: &Query,
    login: &Login,
    cached: Option<MemberSession>,
) -> Option<MemberSession> {
    let role = task.role.unwrap_or(RoleChoice::Leader);
    let is_match = |member: &&Member| match &task.member {
        Some(name) => member.name == *name,
        None => select::has_role(member, role),
    };
    let expected_in_recovery = match role {
        RoleChoice::Primary => Some(false),
        RoleChoice::Replica | RoleChoice::Standby | RoleChoice::StandbyLeader => Some(true),
        RoleChoice::Leader | RoleChoice::Any => None,
    };
    if let Some((name, session)) = cached
        && all.iter().filter(is_match).any(|member| member.name == name)
        && reset_session(&session).await
        && (expected_in_recovery.is_none() || in_recovery(&session).await == expected_in_recovery)
    {
        return Some((name, session));
    }
    let mut refusals = Vec::new();
    for member in all.iter().filter(is_match) {
        let Some(to) = login.at(&member.row) else { continue };
        if let Some(other) = task.member.as_ref().and_then(|_| sharing_address(all, member)) {
            refusals.push(format!(
                "{}: the running member {other} has the same address; set \
                 postgresql.connect_address of each to an address that reaches only that member",
                member.name
            ));
            continue;
        }
        let session = match Session::open_for_user(&to, APPLICATION).await {
            Ok(session) => session,
            Err(refused) => {
                refusals.push(format!("{}: {}", member.name, Problem::from(refused)));
                continue;
            }
        };
        // A member whose recovery state is unknown does not match the requested role.
        if expected_in_recovery.is_none() || in_recovery(&session).await == expected_in_recovery {
            return Some((member.name.clone(), session));
        }
    }
    refusals.iter().for_each(|refusal| eprintln!("{refusal}"));
    None
}

/// Returns another member whose server may respond at the address of `member`. A server does not
/// know its member's name, so a session cannot tell the two apart.
fn sharing_address<'a>(all: &'a [Member], member: &Member) -> Option<&'a str> {
    let runs = |other: &Member| {
        ["running", "streaming", "in archive recovery"].contains(&other.row.state.as_str())
    };
    let mut others = all.iter().filter(|other| other.name != member.name && runs(other));
    let found = others.find(|other| other.row.address() == member.row.address());
    found.map(|other| other.name.as_str())
}

/// Resets the session state left by the previous statement, such as a temporary table or an open
/// transaction. Returns false if the reset fails or times out. The timeout is needed because the
/// kernel waits for minutes after the server's host is lost.
async fn reset_session(session: &Session) -> bool {
    let cleared = tokio::time::timeout(CONNECT_TIMEOUT, session.run("DISCARD ALL"));
    cleared.await.is_ok_and(|cleared| cleared.is_ok())
}

/// Returns whether the server is in recovery, or `None` if the query fails.
async fn in_recovery(session: &Session) -> Option<bool> {
    let value = session.value("SELECT pg_catalog.pg_is_in_recovery()").await.ok()?;
    value.map(|value| value == "t")
}

fn format_table(task: &Query, table: &Table) -> String {
    let cells = |row: &Vec<Option<String>>| -> Vec<Value> {
        row.iter()
            .enumerate()
            .map(|(at, cell)| value(cell.as_deref(), table.types.get(at)))
            .collect()
    };
    let rows = table.rows.iter().map(cells);
    let texts = |row: Vec<Value>| -> Vec<String> { row.iter().map(python_text).collect() };
    match task.format {
        Format::Tsv => {
            let lines = [table.names.clone()].into_iter().chain(rows.map(texts));
            lines.map(|row| record(row, &task.delimiter)).collect::<Vec<_>>().join("\n")
        }
        Format::Pretty => {
            // Two columns may have the same name.
            let keys: Vec<String> = (0..table.names.len()).map(|at| at.to_string()).collect();
            let columns = keys.iter().zip(&table.names);
            let columns: Vec<_> =
                columns.map(|(key, name)| Column::left(key).headed(name)).collect();
            let row =
                |row| keys.iter().cloned().zip(texts(row).into_iter().map(Value::from)).collect();
            table::unabridged(&columns, &rows.map(row).collect::<Vec<Row>>())
        }
        Format::Json | Format::Yaml => {
            let columns: Vec<_> = table.names.iter().map(|name| Column::left(name)).collect();
            let row = |row: Vec<Value>| table.names.iter().cloned().zip(row).collect();
            table::render(task.format, None, &columns, &rows.map(row).collect::<Vec<Row>>())
        }
    }
}

/// Converts a value as Patroni's driver does. Booleans, numbers and JSON are parsed according to
/// their type. Values of any other or an unknown type keep PostgreSQL's text form.
fn value(text: Option<&str>, column_type: Option<&Type>) -> Value {
    let Some(text) = text else { return Value::Null };
    let read: Option<Value> = match column_type {
        Some(&Type::BOOL) => Some(Value::Bool(text == "t")),
        Some(&(Type::INT2 | Type::INT4 | Type::INT8 | Type::OID)) => {
            text.parse::<i64>().ok().map(Value::from)
        }
        Some(&(Type::FLOAT4 | Type::FLOAT8)) => {
            text.parse().ok().and_then(Number::from_f64).map(Value::Number)
        }
        Some(&(Type::JSON | Type::JSONB)) => serde_json::from_str(text).ok(),
        _ => None,
    };
    read.unwrap_or_else(|| text.into())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU16, Ordering};
    use std::sync::{Arc, mpsc};

    use clap::Parser;
    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::ctl::args::{Arguments, Task};
    use crate::ctl::testing;
    use crate::ctl::testing::typed;
    use surus_host::postgres::testing::{listening, server_with_row};

    #[test]
    fn error_is_reported_as_sqlstate() {
        let problem = Problem::from("ERROR: no such table").with_sqlstate("42P01");
        assert_eq!(sqlstate_of(&problem), "42P01");
    }

    /// Each connection needs a backend process, and a busy server may have none to spare.
    /// Spec: CL-1.
    #[tokio::test]
    async fn repeated_query_reuses_connection() {
        let (sender, received) = mpsc::channel();
        let to = server_with_row(move |question| {
            sender.send(question.to_owned()).ok();
            vec!["f".into()]
        });
        let port = Arc::new(AtomicU16::new(to.await.port));
        let seen = port.clone();
        let client = testing::client(move |_| {
            let port = seen.load(Ordering::Relaxed);
            Some(json!([{"name": "a", "role": "leader", "host": "127.0.0.1", "port": port}]))
        });
        let (task, login) = without_tls();
        let mut cached = None;
        let mut run_query =
            async || execute(&client, &task, &login, "SELECT false", &mut cached).await;
        assert!(run_query().await.is_ok_and(|answer| answer.is_ok()));
        port.store(1, Ordering::Relaxed); // nothing listens on this port
        assert!(
            run_query().await.is_ok_and(|answer| answer.is_ok()),
            "the connection was not reused"
        );
        let cleared =
            received.try_iter().filter(|question| question.contains("DISCARD ALL")).count();
        assert_eq!(cleared, 1, "a temporary table from the first run would conflict");
    }

    /// Returns a query for the leader and a login for a server without TLS.
    fn without_tls() -> (Query, Login) {
        let args = ["patronictl", "query", "-c", "SELECT false", "-U", "boss", "-d", "d"];
        let Ok(Task::Query(task)) = Arguments::try_parse_from(args).map(|read| read.task) else {
            panic!("not a query command")
        };
        let login = Login { sslmode: Some("disable".into()), ..Login::of(&task).expect("a login") };
        (task, login)
    }

    /// Otherwise `--watch` would not notice a failover for about 15 minutes.
    #[tokio::test]
    async fn connection_to_lost_host_is_not_reused() {
        let (listener, gone) = listening().await;
        let accept_login = async {
            let (mut server, _) = listener.accept().await.expect("a client");
            assert!(
                server.read(&mut [0; 4096]).await.expect("the client sends a startup packet") > 0
            );
            let welcome = b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I";
            server.write_all(welcome).await.expect("the client is waiting for the reply");
            server
        };
        let (silent, _server) = tokio::join!(Session::open_for_user(&gone, "test"), accept_login);
        let cached = Some((String::from("a"), silent.expect("the login succeeds")));
        let port = server_with_row(|_| vec!["f".into()]).await.port;
        let row = json!({"name": "a", "role": "leader", "host": "127.0.0.1", "port": port});
        let all = select::all(&typed(&json!({"members": [row]})));
        let (task, login) = without_tls();
        let answer = async {
            let (_, open) = session(&all, &task, &login, cached).await.expect("a new session");
            in_recovery(&open).await
        };
        let answer = tokio::time::timeout(10 * CONNECT_TIMEOUT, answer).await;
        assert_eq!(answer, Ok(Some(false)));
    }

    fn render(args: &str, table: &Table) -> String {
        let args = ["patronictl", "query"].into_iter().chain(args.split_whitespace());
        let Ok(Task::Query(task)) = Arguments::try_parse_from(args).map(|read| read.task) else {
            panic!("not a query command")
        };
        format_table(&task, table)
    }

    /// Spec: CL-15.
    #[test]
    fn values_are_formatted_like_patroni_driver() {
        let names = ["leads", "lag", "load", "settings", "at", "none"].map(String::from).to_vec();
        let types = vec![Type::BOOL, Type::INT8, Type::FLOAT8, Type::JSONB, Type::TEXT, Type::TEXT];
        let cells = ["t", "7", "1", "{\"a\": true}", "0/1"].map(|cell| Some(String::from(cell)));
        let row = cells.into_iter().chain([None]).collect();
        let table = Table { names, types, rows: vec![row] };
        let header = "leads\tlag\tload\tsettings\tat\tnone";
        let tsv = format!("{header}\nTrue\t7\t1.0\t{{'a': True}}\t0/1\tNone");
        assert_eq!(render("", &table), tsv);
        let json = r#"[{"leads": true, "lag": 7, "load": 1.0, "settings": {"a": true}, "at": "0/1", "none": null}]"#;
        assert_eq!(render("--format json", &table), json);
        let pretty = render("--format pretty", &table);
        assert!(pretty.contains("| True  | 7   | 1.0  | {'a': True} | 0/1 | None |"), "{pretty}");
        let unknown = Table { types: Vec::new(), ..table.clone() };
        assert!(render("", &unknown).ends_with("\nt\t7\t1\t{\"a\": true}\t0/1\tNone"));
        assert_eq!(
            render("", &Table { rows: Vec::new(), ..table }),
            header,
            "the header is printed even without rows"
        );
    }

    /// An option that a template leaves empty selects the default, as in libpq.
    #[test]
    fn empty_option_is_treated_as_unset() {
        let args = ["patronictl", "query", "-c", "SELECT 1", "-U", "", "-d", ""];
        let Ok(Task::Query(task)) = Arguments::try_parse_from(args).map(|read| read.task) else {
            panic!("not a query command")
        };
        let login = Login::of(&task).expect("no password prompt is needed");
        assert!(!login.user.is_empty() && !login.database.is_empty());
        let login = Login { sslmode: Some("verify-full".into()), ..login };
        let to = login
            .at(&testing::typed(&serde_json::json!({"host": "h", "port": 5432})))
            .expect("an address");
        assert!(to.options.contains(&("sslmode".into(), "verify-full".into())), "PGSSLMODE");
    }

    #[test]
    fn duplicate_column_names_keep_their_values() {
        let names = vec![String::from("?column?"); 2];
        let rows = vec![["a", "b"].map(|cell| Some(String::from(cell))).to_vec()];
        let table = Table { names, rows, ..Table::default() };
        assert!(render("--format pretty", &table).contains("| a        | b        |"));
    }

    #[test]
    fn address_of_another_running_member_is_ambiguous() {
        let row = |name: &str, host: &str, state: &str| serde_json::json!({"name": name, "host": host, "port": 5432, "state": state});
        let members =
            [row("n1", "a", "running"), row("n2", "a", "stopped"), row("n3", "b", "streaming")];
        let all =
            select::all(&crate::ctl::testing::typed(&serde_json::json!({"members": members})));
        let shared: Vec<_> = all.iter().map(|member| sharing_address(&all, member)).collect();
        assert_eq!(shared, [None, Some("n1"), None]);
    }
}

//! Parses the section `pgbouncer`, which describes the PgBouncer that this member drives.
use std::path::PathBuf;

use serde::Serialize;

use crate::config::parse::reader::Section;
use crate::config::parse::tree::Kind;
use crate::config::{HostPort, Secret};
use crate::postgres::conninfo::parse_conninfo;

/// The database entry that Surus adds to the included file to verify that it is in effect.
pub(crate) const PROBE_DATABASE: &str = "surus_leader";

const ADMIN_EXAMPLE: &str = "host=/run/postgresql port=6432 user=pgbouncer";

/// Section `pgbouncer`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Pgbouncer {
    /// The address of the admin console. A host that starts with `/` is a socket directory.
    /// The hosts of several processes are separated by commas.
    pub admin: HostPort,
    pub user: String,
    pub password: Option<Secret>,
    /// The file that Surus writes and `pgbouncer.ini` includes.
    pub file: PathBuf,
    /// The database entries with their further options, which may contain passwords.
    pub databases: Vec<(String, Secret)>,
}

pub(crate) fn read(section: &Section) -> Pgbouncer {
    let file = PathBuf::from(section.required_text("file", "/etc/pgbouncer/surus/leader.ini"));
    let is_valid = file.is_absolute() && file.file_name().is_some();
    if !file.as_os_str().is_empty() && !is_valid {
        section.fault("file", "must be the absolute path of a file");
    }
    let mut settings = Pgbouncer {
        admin: HostPort { host: "/run/postgresql".into(), port: 6432 },
        user: "pgbouncer".into(),
        password: section.secret("password"),
        file,
        databases: databases(section),
    };
    let consoles = match section.get("admin").map(|node| &node.kind) {
        Some(Kind::List(items)) if !items.is_empty() => section.lines("admin").unwrap_or_default(),
        _ => vec![section.required_text("admin", ADMIN_EXAMPLE)],
    };
    if let Err(why) = read_consoles(&consoles, &mut settings) {
        section.fault("admin", format!("{why}; write, for example, `{ADMIN_EXAMPLE}`"));
    }
    settings
}

/// Applies the connection strings of processes that share one port, and joins their hosts.
fn read_consoles(consoles: &[String], settings: &mut Pgbouncer) -> Result<(), &'static str> {
    let defaults = settings.clone();
    for (index, text) in consoles.iter().enumerate() {
        let mut own = defaults.clone();
        read_admin(text, &mut own)?;
        if index > 0 {
            if (own.admin.port, &own.user) != (settings.admin.port, &settings.user) {
                return Err("must have the same port and user in every entry");
            }
            own.admin.host = format!("{},{}", settings.admin.host, own.admin.host);
        }
        *settings = own;
    }
    Ok(())
}

/// Applies the connection string. An error never quotes it, because it may contain a password.
fn read_admin(text: &str, settings: &mut Pgbouncer) -> Result<(), &'static str> {
    for (keyword, value) in parse_conninfo(text).map_err(|_| "is not a connection string")? {
        match keyword.as_str() {
            _ if value.is_empty() => return Err("has a keyword without a value"),
            "host" => settings.admin.host = value,
            "port" => {
                let port = value.parse().ok().filter(|port| *port > 0);
                settings.admin.port = port.ok_or("has an invalid port")?;
            }
            "user" => settings.user = value,
            "dbname" if value == "pgbouncer" => {}
            "password" => return Err("must not contain a password (use pgbouncer.password)"),
            _ => return Err("may contain only host, port and user"),
        }
    }
    Ok(())
}

fn databases(parent: &Section) -> Vec<(String, Secret)> {
    let section = parent.child("databases");
    if !section.present() {
        return vec![("*".into(), Secret::default())];
    }
    if section.entries().is_empty() {
        parent.fault("databases", "is empty; list a database, or remove the key to use all");
    }
    let entry = |(name, _): &(String, _)| {
        let options = section.text(name).unwrap_or_default();
        if !is_database_name(name) {
            let why = "is not a usable name; use `*`, or letters, digits, `_`, `-` and `.`";
            parent.fault("databases", format!("{name:?} {why}"));
        } else if ["pgbouncer", PROBE_DATABASE].contains(&name.as_str()) {
            section.fault(name, "is a reserved name; remove it");
        } else if let Err(why) = check_options(&options) {
            section.fault(name, why);
        }
        (name.clone(), Secret(options))
    };
    section.entries().iter().map(entry).collect()
}

/// Returns true for names that PgBouncer 1.18 accepts as keys in its configuration file.
fn is_database_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    name == "*" || !name.is_empty() && name.chars().all(is_plain)
}

fn check_options(options: &str) -> Result<(), &'static str> {
    if options.contains(char::is_control) {
        return Err("must be one line without control characters");
    }
    // PgBouncer doubles a quote inside a quoted value, and gives a backslash no meaning.
    let pairs = parse_conninfo(&options.replace("''", "_").replace('\\', "_"));
    let pairs = pairs.map_err(|_| "must be a list of options such as `pool_size=40`")?;
    match pairs.iter().any(|(key, _)| key == "host" || key == "port") {
        true => Err("must not set host or port, because Surus sets them to the leader's address"),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use super::*;
    use crate::config::load;

    fn parse(section: &str) -> Result<Pgbouncer, String> {
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: 'h:1'}}\n\
             raft: {{data_dir: /d, self_addr: 'h:2', password: long-enough-1}}\n\
             pgbouncer: {{{section}}}\n"
        );
        match load(Path::new("f"), &text, &BTreeMap::new()) {
            Ok(config) => Ok(config.pgbouncer.expect("the section is present")),
            Err(faults) => Err(faults.iter().map(ToString::to_string).collect()),
        }
    }

    #[test]
    fn witness_drives_all_databases_by_default() {
        let settings = parse("admin: host=::1 user=boss, password: zebra, file: /x/leader.ini");
        let settings = settings.expect("valid");
        assert_eq!(settings.admin, HostPort { host: "::1".into(), port: 6432 });
        assert_eq!(settings.databases, [("*".to_owned(), Secret::default())]);
        assert!(settings.user == "boss" && !format!("{settings:?}").contains("zebra"));
    }

    #[test]
    fn quotes_in_options_follow_pgbouncer_syntax() {
        assert_eq!(check_options(r"connect_query='SET a = ''b''' password='c\' user=''"), Ok(()));
    }

    #[test]
    fn invalid_section_is_refused_without_quoting_secrets() {
        let databases = |entry| format!("admin: port=1, file: /f, databases: {{{entry}}}");
        for (section, expected) in [
            ("file: /f".into(), "pgbouncer.admin: is missing"),
            ("admin: port=1".into(), "pgbouncer.file: is missing"),
            ("admin: port=1, file: leader.ini".into(), "must be the absolute path"),
            ("admin: port=0, file: /f".into(), "has an invalid port"),
            ("admin: zebra, file: /f".into(), "is not a connection string"),
            ("admin: password=zebra, file: /f".into(), "use pgbouncer.password"),
            ("admin: sslmode=require, file: /f".into(), "only host, port and user"),
            (databases(""), "pgbouncer.databases: is empty"),
            (databases(r#"app: "password=zebra\n[pgbouncer]""#), "must be one line"),
            (databases(r#""a\nb": """#), "is not a usable name"),
            (databases("app: zebra"), "must be a list of options"),
            (databases("app: host=other"), "must not set host or port"),
            (databases("pgbouncer: ''"), "is a reserved name"),
        ] {
            let faults = parse(&section).expect_err(&section);
            assert!(faults.contains(expected) && !faults.contains("zebra"), "{faults}");
        }
    }
}

//! Looks up the names of databases and roles in the catalogs.
use std::collections::BTreeMap;

use crate::postgres::client::bytes;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::client::urgent::WITHOUT_WAITING;

type ByOid = BTreeMap<String, String>;

/// The names that were last read. They remain in use while their catalog is locked.
#[derive(Clone, Default)]
pub(super) struct Names {
    databases: ByOid,
    roles: ByOid,
}

impl Names {
    /// Reads the names of these OIDs. No decision depends on a role, so its name is read only once.
    pub(super) async fn refresh(&mut self, session: &Session, databases: &[&str], roles: &[&str]) {
        if !databases.is_empty() {
            read(session, ("pg_database", "datname"), databases, &mut self.databases).await;
        }
        self.roles.retain(|oid, _| roles.contains(&oid.as_str()));
        if !roles.iter().all(|oid| self.roles.contains_key(*oid)) {
            read(session, ("pg_roles", "rolname"), roles, &mut self.roles).await;
        }
    }

    /// Returns the name, which is U+FFFD if it is unknown and empty without a database.
    pub(super) fn database(&self, oid: Option<String>) -> String {
        let Some(oid) = oid else { return String::new() };
        self.databases.get(&oid).cloned().unwrap_or_else(|| char::REPLACEMENT_CHARACTER.into())
    }

    /// Returns the name, which is empty if it is unknown.
    pub(super) fn role(&self, oid: Option<String>) -> String {
        oid.and_then(|oid| self.roles.get(&oid).cloned()).unwrap_or_default()
    }
}

async fn read(session: &Session, (catalog, name): (&str, &str), oids: &[&str], into: &mut ByOid) {
    let (name, oids) = (bytes::of(name), literal(&format!("{{{}}}", oids.join(","))));
    let query = format!("SELECT oid, {name} FROM {catalog} WHERE oid = ANY ({oids})");
    match session.rows(&format!("{WITHOUT_WAITING}; {query}")).await {
        Ok(rows) => {
            let pairs = rows.iter().filter_map(|row| row.get(0).zip(row.get(1)));
            *into = pairs.map(|(oid, name)| (oid.to_owned(), bytes::text(name))).collect();
        }
        Err(problem) => tracing::debug!(%problem, "could not read {catalog}"),
    }
}

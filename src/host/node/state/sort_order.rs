//! The sort order that the daemon has measured on the current run of its server.
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::sort_order::watch::Watch;

#[derive(Default)]
pub struct SortOrder {
    /// The start time of the postmaster to which `watch` applies.
    pub(crate) server: String,
    pub(crate) watch: Watch,
    /// Whether the queries for that postmaster are running.
    pub(crate) is_busy: bool,
    /// The difference that was last logged.
    pub(crate) notice: Option<String>,
}

impl SortOrder {
    /// Forgets the order of an earlier postmaster, which may have run with other libraries.
    pub(crate) fn follow(&mut self, server: &str, now: Millis) {
        if self.server != server {
            (self.server, self.watch, self.is_busy) = (server.into(), Watch::new(now), false);
        }
    }

    /// Adds the order to a report about the same postmaster. A failed poll does not hide it.
    pub(crate) fn add_to(&self, facts: &mut Facts) {
        let is_same = match &facts.sql {
            Some(sql) => sql.postmaster_start_time == self.server,
            None => facts.sql_failure.is_some(),
        };
        facts.sort_order = self.watch.report().filter(|_| is_same).map(Into::into);
    }
}

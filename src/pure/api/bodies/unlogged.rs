//! The body of `GET /why/unlogged`: the primary's unlogged tables that are not empty.
use serde::{Deserialize, Serialize};

/// The tables whose rows a change of primary loses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnloggedTables {
    /// The first [`Self::NAMES_MAX`] tables, each as `database.schema.table`.
    pub tables: Vec<String>,
    /// The number of all such tables.
    pub count: usize,
}

impl UnloggedTables {
    pub const NAMES_MAX: usize = 10;
    /// The warning of a response that anybody may read, which therefore has no names.
    pub const WARNING: &str =
        "the primary has unlogged tables with rows, which a switchover empties";

    /// Counts the table `name`, and stores its name unless the list is full.
    pub fn add(&mut self, name: String) {
        self.count += 1;
        if self.tables.len() < Self::NAMES_MAX {
            self.tables.push(name);
        }
    }

    /// Returns the warning in the plan of a `change`, such as a switchover.
    pub fn warning(&self, change: &str) -> Option<String> {
        let more = self.count.saturating_sub(self.tables.len());
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let names = self.tables.join(", ");
        (self.count > 0).then(|| {
            format!(
                "the {change} empties these unlogged tables: {names}{more}; `ALTER TABLE ... SET \
                 LOGGED` keeps their rows"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_names_at_most_ten_tables() {
        let mut found = UnloggedTables::default();
        assert_eq!(found.warning("switchover"), None);
        (0..25).for_each(|n| found.add(format!("t{n}")));
        let warning = found.warning("switchover").expect("there are tables");
        assert!(warning.contains(": t0, t1,") && warning.contains(" t9 and 15 more;"), "{warning}");
    }
}

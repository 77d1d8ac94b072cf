//! Compares a primary site's settings with the settings that would apply after a handover.
//!
//! The sites have separate Raft groups, so each site is described by one of its PostgreSQL servers.
//! A description contains secrets. A [`Difference`] contains none.
mod mode;
mod parameters;
mod rules;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use self::mode::mode_comment;
pub use self::parameters::Definition;
pub use self::rules::Rule;
use super::{Finding, warning};
use crate::config::Dynamic;
use crate::postgres::version::Version;

/// The most differences that one finding names.
const LISTED_MAX: usize = 10;

/// What one server shows about its site.
#[derive(Clone, Default)]
pub struct Site {
    /// The server's `server_version_num`.
    pub version: u32,
    /// The text of `patroni.dynamic.json`, or `None` if neither Surus nor Patroni runs the server.
    pub dynamic: Option<String>,
    /// The text of `postgresql.conf`.
    pub conf: String,
    /// The names and values in all configuration files, in the order in which they are read.
    pub settings: Vec<(String, String)>,
    pub definitions: Vec<Definition>,
    pub rules: Vec<Rule>,
    /// The known names and addresses of the site's servers.
    pub hosts: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    Mode,
    Parameter,
    PgHba,
}

/// One setting that a handover changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub subject: Subject,
    pub text: String,
    /// Whether the standby site protects commits less than the primary site does.
    pub weakens_durability: bool,
}

impl Difference {
    fn of_values(
        subject: Subject,
        name: &str,
        [primary, standby]: [&str; 2],
        weakens: bool,
    ) -> Self {
        let text =
            format!("{name} is {primary} on the primary site and {standby} on the standby site");
        Difference { subject, text, weakens_durability: weakens }
    }
}

/// The response of `POST /check-demotion` to a request with `compare`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HandoverCheck {
    /// What was found about the other site's WAL.
    pub result: String,
    pub differences: Vec<Difference>,
    /// The reason why the settings were not compared.
    pub not_compared: Option<String>,
}

/// Returns the differences. `roles` are those that the members use, which both sites share.
///
/// # Errors
/// Returns an error if a site's dynamic configuration is damaged.
pub fn compare(primary: &Site, standby: &Site, roles: &[&str]) -> Result<Vec<Difference>, String> {
    let parse = |site: &Site| {
        let parsed = site.dynamic.as_deref().map(serde_json::from_str).transpose();
        let config = parsed.map_err(|_| "patroni.dynamic.json of a server is not valid JSON")?;
        Ok::<_, String>(config.map(|config| Dynamic::from_value(Some(&config))))
    };
    let (sites, dynamic) = ([primary, standby], [parse(primary)?, parse(standby)?]);
    let values = [0, 1].map(|at| {
        parameters::as_primary(
            &sites[at].settings,
            dynamic[at].as_ref(),
            Version(sites[at].version),
        )
    });
    let modes = [0, 1].map(|at| mode::Mode::of(&sites[at].conf, dynamic[at].as_ref(), &values[at]));
    let definitions = Vec::from_iter(sites.iter().flat_map(|site| &site.definitions));
    let rules = [0, 1].map(|at| rules::as_primary(&sites[at].rules, dynamic[at].as_ref()));
    let mut found = mode::compare(&modes);
    found.extend(parameters::compare(&values, &definitions, modes[0].waits()));
    found.extend(rules::compare(&rules, [&primary.hosts, &standby.hosts], roles));
    found.sort_by_key(|it| !it.weakens_durability);
    Ok(found)
}

/// Returns one finding for each kind of difference. Only a `trusted` reader sees the pg_hba rules.
pub(super) fn findings(differences: &[Difference], trusted: bool) -> Vec<Finding> {
    const REMEDY: &str =
        "run `surus ctl edit-config` on one site, unless the difference is intended";
    let kinds = [
        (Subject::Mode, "site_mode", "the replication mode"),
        (Subject::Parameter, "site_parameters", "parameters"),
        (Subject::PgHba, "site_pg_hba", "pg_hba"),
    ];
    let finding = |(subject, id, what)| {
        let of_kind = differences.iter().filter(|it| it.subject == subject);
        let mut texts = Vec::from_iter(of_kind.map(|it| it.text.clone()));
        if texts.len() > LISTED_MAX {
            let more = texts.split_off(LISTED_MAX).len();
            texts.push(format!("and {more} more"));
        }
        let details = match subject {
            Subject::PgHba if !trusted => String::new(),
            _ => format!(": {}", texts.join("; ")),
        };
        let sentence = format!("a handover between the sites would change {what}{details}");
        (!texts.is_empty()).then(|| warning(id, sentence, REMEDY))
    };
    kinds.into_iter().filter_map(finding).collect()
}

/// Returns the finding for a comparison that failed.
pub fn not_compared(problem: &str) -> Finding {
    let text = format!("could not compare the settings of the two sites: {problem}");
    let remedy = "check that pg_hba of the other site admits this site's superuser";
    warning("sites_not_compared", text, remedy)
}

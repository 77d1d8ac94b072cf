//! Finds the settings and authentication rules that PostgreSQL rejects, before a server reads them.
//!
//! A running server ignores a configuration that it cannot load, but its next start then fails on
//! every node. The `postgres` binary is therefore run on the configuration in a scratch directory.
mod known;
mod output;
mod search;
mod trial;

use std::collections::BTreeSet;
use std::path::Path;

use crate::log::redact;
use crate::postgres::Server;
use search::{CULPRITS_MAX, Found, read, search};
use surus_pure::postgres::guc::entries::{Entry, Kind};
use surus_pure::postgres::guc::fallback::{fallback, removed};
use surus_pure::postgres::guc::managed::is_on_command_line;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::problem::Problem;
use trial::{Step, Trial};

pub(crate) use output::reason;

/// The number of custom parameters in one trial of [`Scope::Portable`]. PostgreSQL needs quadratic
/// time to read them. A trial loads no extension, so they do not affect other settings.
const CUSTOM_PARAMETERS_MAX: usize = 250;

/// Selects what a check takes into account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The entries themselves, but not the host resources that they need.
    Portable,
    /// Like `Portable`, for entries that are omitted from the files if rejected. A failed start is
    /// never attributed to a parameter that must be equal on all nodes.
    Stored,
    /// The entries, the memory of this host and, with `tls`, its certificate files.
    Host { tls: bool },
}

/// The input of a check.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subject<'a> {
    pub entries: &'a [Entry],
    pub scope: Scope,
    /// The WAL segment size, or 0 if it is unknown.
    pub segment_bytes: u64,
    /// The file that postgresql.conf includes instead of postgresql.base.conf.
    pub base: Option<&'a Path>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub entry: Entry,
    pub reason: String,
    /// The earlier setting that stays in effect instead, if any.
    pub kept: Option<Entry>,
}

impl Refusal {
    /// Returns the reason, preceded by the text of the entry if it is a rule.
    pub fn explanation(&self) -> String {
        match self.entry.is_rule() && !self.entry.is_blank() {
            true => {
                let rule = redact::redact(&self.entry.text).unwrap_or_default();
                format!("PostgreSQL could not load `{rule}`: {}", self.reason)
            }
            false => self.reason.clone(),
        }
    }
}

/// The result of a check of PostgreSQL's configuration.
#[derive(Clone, Debug, Default)]
pub struct SettingsCheck {
    /// The rejections that are known without running the binary.
    known: Vec<Refusal>,
    /// The entries that were given to the binary; `None` if the next check must run it again.
    tried: Option<Vec<Entry>>,
    found: Found,
    failure: Option<Problem>,
    /// The check of the entries with the earlier settings in place of the rejected ones.
    with_kept: Option<Box<SettingsCheck>>,
}

impl SettingsCheck {
    pub(crate) fn refusals(&self) -> impl Iterator<Item = &Refusal> {
        self.known.iter().chain(&self.found.refusals)
    }

    pub(crate) fn refused(&self) -> BTreeSet<&Entry> {
        self.refusals().map(|refusal| &refusal.entry).collect()
    }

    /// Returns the `entries` that were not rejected.
    fn others(&self, entries: &[Entry]) -> Vec<Entry> {
        let refused = self.refused();
        entries.iter().filter(|entry| !refused.contains(entry)).cloned().collect()
    }

    /// Returns a phrase if the check has ended early, which one of [`Scope::Stored`] never does.
    pub(crate) fn unfinished(&self) -> Option<String> {
        self.found.is_unfinished.then(|| {
            format!(
                "has at least {CULPRITS_MAX} invalid values or rules, and the rest was not checked"
            )
        })
    }

    /// Returns why the check is incomplete. Entries that were not rejected may then be invalid.
    pub(crate) fn failure(&self) -> Option<&Problem> {
        self.failure.as_ref()
    }

    /// Makes the next check retry the rejected entries. The cause may have been fixed, for example
    /// by installing a locale.
    pub(crate) fn expire_refusals(&mut self) {
        if !self.found.refusals.is_empty() {
            self.tried = None;
        }
    }
}

impl Server {
    /// Returns the `parameters` that the binary rejects when it reads them, each with the reason.
    ///
    /// # Errors
    /// Returns an error if the binary could not be run or its files could not be written.
    #[cfg(any(test, feature = "testing"))]
    pub async fn refused_settings(
        &self,
        parameters: &Parameters,
    ) -> Result<std::collections::BTreeMap<String, String>, Problem> {
        let trial = Trial::begin(self, Scope::Portable).await?;
        let mut found = Found::default();
        let entries =
            surus_pure::postgres::guc::entries::of_settings(Kind::Parameter, "", parameters);
        read(&trial, entries, &mut found).await?;
        Ok(found.refusals.into_iter().map(|refusal| (refusal.entry.name, refusal.reason)).collect())
    }

    /// Finds the entries that PostgreSQL rejects, reusing `previous` if it covers the same entries.
    pub(crate) async fn check_entries(
        &self,
        subject: Subject<'_>,
        previous: &SettingsCheck,
    ) -> SettingsCheck {
        let Subject { entries, segment_bytes, .. } = subject;
        let mut verdict = SettingsCheck::default();
        match self.version().await {
            Ok(version) => verdict.known = known::refusals(self, entries, version, segment_bytes),
            Err(problem) => verdict.failure = Some(problem),
        }
        let rest = verdict.others(entries);
        if previous.tried.as_ref() == Some(&rest) {
            verdict.found.clone_from(&previous.found);
        } else if verdict.failure.is_none() {
            verdict.failure = self
                .try_entries(Subject { entries: &rest, ..subject }, &mut verdict.found)
                .await
                .err();
        }
        if verdict.failure.is_none() {
            verdict.tried = Some(rest);
            return verdict;
        }
        // A failed check does not make a rejected entry valid.
        let mut open = BTreeSet::from_iter(verdict.others(&rest));
        let earlier = previous.refusals().filter(|refusal| open.remove(&refusal.entry));
        verdict.found.refusals.extend(earlier.cloned());
        verdict
    }

    /// Chooses the earlier setting that stays in effect for each rejected one in `verdict`.
    /// `in_effect` has the earlier values by their names in lower case. They are checked too,
    /// because they may stem from another PostgreSQL version or conflict with the new settings.
    pub(crate) async fn keep_earlier_settings(
        &self,
        subject: Subject<'_>,
        in_effect: &Parameters,
        (verdict, previous): (&mut SettingsCheck, &SettingsCheck),
    ) {
        let mut entries = verdict.others(subject.entries);
        let (accepted, removed) = (entries.len(), removed(subject.entries, in_effect));
        for refusal in verdict.known.iter_mut().chain(&mut verdict.found.refusals) {
            let setting = Some(&refusal.entry).filter(|entry| !entry.is_rule());
            refusal.kept = setting.and_then(|entry| fallback(entry, &removed, in_effect));
            entries.extend(refusal.kept.clone());
        }
        if entries.len() == accepted {
            return;
        }
        let previous = previous.with_kept.as_deref().cloned().unwrap_or_default();
        let second = self.check_entries(Subject { entries: &entries, ..subject }, &previous).await;
        let refused = second.refused();
        let has_conflict = entries[..accepted].iter().any(|entry| refused.contains(entry));
        for refusal in verdict.known.iter_mut().chain(&mut verdict.found.refusals) {
            refusal.kept.take_if(|kept| has_conflict || refused.contains(&*kept));
        }
        verdict.with_kept = Some(Box::new(second));
    }

    async fn try_entries(
        &self,
        Subject { entries, scope, base, .. }: Subject<'_>,
        found: &mut Found,
    ) -> Result<(), Problem> {
        let of_kind = |kind: Kind| -> Vec<Entry> {
            let wanted = entries.iter().filter(|it| it.kind == kind && !it.refers_to_files());
            wanted.cloned().collect()
        };
        let mut trial = Trial::begin(self, scope).await?;
        let mut parameters = of_kind(Kind::Parameter);
        let is_custom = |entry: &mut Entry| scope == Scope::Portable && entry.name.contains('.');
        let mut count = 0..CUSTOM_PARAMETERS_MAX;
        let surplus = parameters.extract_if(.., |it| is_custom(it) && count.next().is_none());
        for batch in Vec::from_iter(surplus).chunks(CUSTOM_PARAMETERS_MAX) {
            read(&trial, batch.to_vec(), found).await?;
        }
        // Check each kind separately, as PostgreSQL validates only a parameter's last value.
        let parameters = read(&trial, parameters, found).await?;
        read(&trial, of_kind(Kind::Recovery), found).await?;
        read(&trial, of_kind(Kind::StandbyCluster), found).await?;

        if !trial.prepare_start(&parameters, base).await? {
            return Ok(());
        }
        let is_fixed = |entry: &Entry| scope == Scope::Stored && is_on_command_line(&entry.name);
        let (fixed, mut suspects): (Vec<_>, Vec<_>) = parameters.into_iter().partition(is_fixed);
        suspects.extend(of_kind(Kind::Hba));
        for (step, fixed, suspects) in
            [(Step::Start, fixed, suspects), (Step::LoadMaps, Vec::new(), of_kind(Kind::Ident))]
        {
            // The cause is in a file that Surus does not write, such as postgresql.base.conf.
            if let Err(reason) = search(&trial, step, fixed, suspects, found).await? {
                tracing::warn!(
                    reason,
                    "could not test whether PostgreSQL starts with its configuration"
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::with_programs;

    async fn refused(script: &str, names: &[&str]) -> Result<Vec<String>, Problem> {
        let dir = tempfile::tempdir().expect("a directory");
        let server = with_programs(dir.path(), &[("postgres", script)]);
        let given = names.iter().map(|name| (String::from(*name), String::from("x"))).collect();
        Ok(server.refused_settings(&given).await?.into_keys().collect())
    }

    #[tokio::test]
    async fn rejected_settings_are_identified_in_any_language() {
        let script = r#"grep -q ^bad "$4/postgresql.conf" || exit 0; echo 'FEHLER:  nein'; exit 1"#;
        let found = refused(script, &["a", "bad1", "bad2", "c", "d"]).await;
        assert_eq!(found, Ok(vec!["bad1".into(), "bad2".into()]));
        assert_eq!(refused(script, &["a", "c"]).await, Ok(Vec::new()));
    }

    #[tokio::test]
    async fn setting_that_needs_a_later_one_is_not_rejected() {
        let script = r#"has() { grep -q "^$1 " "$2/postgresql.conf"; }
            has bad "$4" && exit 1; has a "$4" || exit 0; has z "$4""#;
        assert_eq!(refused(script, &["a", "bad", "z"]).await, Ok(vec!["bad".into()]));
    }

    #[tokio::test]
    async fn broken_binary_is_an_error_and_rejects_no_setting() {
        let problem =
            refused("echo 'no libssl' >&2; exit 127", &["a"]).await.expect_err("the check fails");
        assert!(problem.says("no libssl"), "{problem}");
    }
}

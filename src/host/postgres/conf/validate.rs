//! Finds the settings and authentication rules that PostgreSQL rejects, before a server reads them.
//!
//! A running server ignores a configuration that it cannot load, but its next start then fails on
//! every node. The `postgres` binary is therefore run on the configuration in a scratch directory.
//! A rejected entry is identified by bisection; the binary's messages are only shown to the
//! operator.
mod known;
mod output;
mod trial;

use std::path::Path;

use crate::log::redact;
use crate::postgres::Server;
use surus_pure::postgres::guc::entries::{Entry, Kind};
use surus_pure::postgres::guc::fallback::fallback;
use surus_pure::postgres::guc::managed::is_on_command_line;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::problem::{Problem, problem};
use trial::{Step, Trial};

pub(crate) use output::reason;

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
    found: Vec<Refusal>,
    failure: Option<Problem>,
    /// The check of the entries with the earlier settings in place of the rejected ones.
    with_kept: Option<Box<SettingsCheck>>,
}

impl SettingsCheck {
    pub(crate) fn refusals(&self) -> impl Iterator<Item = &Refusal> {
        self.known.iter().chain(&self.found)
    }

    pub(crate) fn refuses(&self, entry: &Entry) -> bool {
        self.refusals().any(|refusal| refusal.entry == *entry)
    }

    /// Returns why the check is incomplete. Entries that were not rejected may then be invalid.
    pub(crate) fn failure(&self) -> Option<&Problem> {
        self.failure.as_ref()
    }

    /// Makes the next check retry the rejected entries. The cause may have been fixed, for example
    /// by installing a locale.
    pub(crate) fn expire_refusals(&mut self) {
        if !self.found.is_empty() {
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
        let mut found = Vec::new();
        let entries =
            surus_pure::postgres::guc::entries::of_settings(Kind::Parameter, "", parameters);
        read(&trial, entries, &mut found).await?;
        Ok(found.into_iter().map(|refusal| (refusal.entry.name, refusal.reason)).collect())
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
        let rest: Vec<Entry> = entries.iter().filter(|it| !verdict.refuses(it)).cloned().collect();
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
        for refusal in previous.refusals().filter(|refusal| rest.contains(&refusal.entry)) {
            if !verdict.refuses(&refusal.entry) {
                verdict.found.push(refusal.clone());
            }
        }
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
        let accepted = subject.entries.iter().filter(|entry| !verdict.refuses(entry));
        let mut entries: Vec<Entry> = accepted.cloned().collect();
        let accepted = entries.len();
        for refusal in verdict.known.iter_mut().chain(&mut verdict.found) {
            let setting = Some(&refusal.entry).filter(|entry| !entry.is_rule());
            refusal.kept = setting.and_then(|entry| fallback(entry, subject.entries, in_effect));
            entries.extend(refusal.kept.clone());
        }
        if entries.len() == accepted {
            return;
        }
        let previous = previous.with_kept.as_deref().cloned().unwrap_or_default();
        let second = self.check_entries(Subject { entries: &entries, ..subject }, &previous).await;
        let has_conflict = entries[..accepted].iter().any(|entry| second.refuses(entry));
        for refusal in verdict.known.iter_mut().chain(&mut verdict.found) {
            refusal.kept.take_if(|kept| has_conflict || second.refuses(kept));
        }
        verdict.with_kept = Some(Box::new(second));
    }

    async fn try_entries(
        &self,
        Subject { entries, scope, base, .. }: Subject<'_>,
        found: &mut Vec<Refusal>,
    ) -> Result<(), Problem> {
        let of_kind = |kind: Kind| -> Vec<Entry> {
            let wanted = entries.iter().filter(|it| it.kind == kind && !it.refers_to_files());
            wanted.cloned().collect()
        };
        let mut trial = Trial::begin(self, scope).await?;
        // Check each kind separately, as PostgreSQL validates only a parameter's last value.
        let parameters = read(&trial, of_kind(Kind::Parameter), found).await?;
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

/// Adds the settings that the binary cannot read to `found`, and returns the accepted ones.
async fn read(
    trial: &Trial<'_>,
    settings: Vec<Entry>,
    found: &mut Vec<Refusal>,
) -> Result<Vec<Entry>, Problem> {
    let searched = search(trial, Step::Read, Vec::new(), settings, found).await?;
    searched.map_err(|reason| problem!("postgres fails even with an empty configuration: {reason}"))
}

/// Adds to `found` each of the `suspects` that PostgreSQL rejects in combination with the accepted
/// entries, and returns the accepted entries. The inner error is the reason why PostgreSQL already
/// rejects `accepted` by itself, in which case no suspect is at fault.
async fn search(
    trial: &Trial<'_>,
    step: Step,
    mut accepted: Vec<Entry>,
    mut suspects: Vec<Entry>,
    found: &mut Vec<Refusal>,
) -> Result<Result<Vec<Entry>, String>, Problem> {
    let mut culprits = Vec::new();
    while !suspects.is_empty() && trial.run(step, &accepted, &suspects).await?.is_some() {
        if culprits.is_empty()
            && let Some(reason) = trial.run(step, &accepted, &[]).await?
        {
            return Ok(Err(reason));
        }
        // Invariant: the first `good` suspects are accepted, and the first `bad` are rejected.
        let (mut good, mut bad) = (0, suspects.len());
        while bad - good > 1 {
            let middle = good.midpoint(bad);
            match trial.run(step, &accepted, &suspects[..middle]).await? {
                None => good = middle,
                Some(_) => bad = middle,
            }
        }
        accepted.extend(suspects.drain(..good));
        culprits.push(suspects.remove(0));
    }
    accepted.extend(suspects);
    // A culprit may only have needed a later entry, or a run may have failed for another reason.
    for entry in culprits {
        match trial.run(step, &accepted, std::slice::from_ref(&entry)).await? {
            None => accepted.push(entry),
            Some(reason) => found.push(Refusal { entry, reason, kept: None }),
        }
    }
    Ok(Ok(accepted))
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

//! Decides once whether Surus enables TLS in a cluster's PostgreSQL servers.
//!
//! The decision is a part of the recorded defaults. Each member applies it by the rules in
//! `postgres/default_tls.rs`.
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::cluster::state::command::Command;
use crate::cluster::state::feature_level::SAFE_DEFAULTS;
use crate::config::SafeDefaults;

impl Facts {
    /// See [`super::TlsFacts::certificates`].
    pub fn server_certificates(&self) -> Option<&str> {
        self.tls.as_ref()?.certificates.as_deref()
    }

    fn may_enable_tls(&self) -> Option<bool> {
        self.tls.as_ref()?.may_enable
    }
}

impl ClusterState {
    /// Returns whether Surus enables TLS, or `None` until that is decided.
    pub fn enables_tls(&self) -> Option<bool> {
        self.safe_defaults?.ssl
    }

    /// Returns the defaults with the decision, if the arbiter must record it now.
    pub(crate) fn tls_to_record<'a>(
        &self,
        report_of: impl Fn(RaftId) -> Option<&'a Facts>,
    ) -> Option<SafeDefaults> {
        let recorded = self.safe_defaults.filter(|it| it.ssl.is_none() && !self.is_paused())?;
        Some(SafeDefaults { ssl: Some(self.tls_decision(report_of)?), ..recorded })
    }

    /// Adds the decision to the defaults of a command that creates the cluster.
    pub(crate) fn add_tls_decision<'a>(
        &self,
        command: &mut Command,
        report_of: impl Fn(RaftId) -> Option<&'a Facts>,
    ) {
        if let Command::Initialised { defaults: Some(defaults), .. } = command {
            defaults.ssl = self.tls_decision(report_of);
        }
    }

    /// Returns true if the first server of a future cluster starts with TLS, so that its first
    /// clients can use it. That member's own check must also succeed.
    pub fn anticipates_tls(&self, others: &[&Facts]) -> bool {
        self.config.is_none()
            && self.check_member_versions(SAFE_DEFAULTS).is_ok()
            && others.iter().all(|it| it.may_enable_tls() != Some(false))
    }

    /// Returns true if the member with this report may be about to enable TLS. A copy that began
    /// now would not be encrypted.
    pub fn is_tls_pending(&self, source: &Facts) -> bool {
        match self.enables_tls() {
            Some(enables) => enables && source.server_certificates().is_none(),
            None => self.safe_defaults.is_some() && !self.is_paused(),
        }
    }

    /// One conflict suffices to leave TLS as it is. To enable it, every server must have checked.
    fn tls_decision<'a>(&self, report_of: impl Fn(RaftId) -> Option<&'a Facts>) -> Option<bool> {
        let servers = self.members.iter().filter(|(_, member)| !member.witness);
        let results: Vec<_> = servers.map(|(id, _)| report_of(*id)?.may_enable_tls()).collect();
        match results.contains(&Some(false)) {
            true => Some(false),
            false => (!results.is_empty() && !results.contains(&None)).then_some(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::encryption::TlsFacts;
    use crate::cluster::state::{Member, Pause};

    /// Returns two servers and a witness, with the defaults of an upgrade.
    fn cluster() -> ClusterState {
        let member =
            |id| (id, Member { witness: id == 3, version: "0.11.0".into(), ..Member::default() });
        ClusterState {
            members: (1..=3).map(member).collect(),
            config: Some(json!({})),
            safe_defaults: Some(SafeDefaults::FIRST),
            ..ClusterState::default()
        }
    }

    fn report(may_enable: Option<bool>) -> Facts {
        let tls = TlsFacts { may_enable, certificates: None };
        Facts { tls: Some(Box::new(tls)), ..Facts::default() }
    }

    fn decision(state: &ClusterState, results: &[Option<bool>]) -> Option<bool> {
        let reports: Vec<Facts> = results.iter().copied().map(report).collect();
        state.tls_to_record(|id| reports.get(id as usize - 1))?.ssl
    }

    fn record(state: &mut ClusterState, ssl: Option<bool>) {
        let defaults = SafeDefaults { ssl, ..SafeDefaults::FIRST };
        state.apply(7, Command::SetDefaults { defaults });
    }

    #[test]
    fn tls_needs_the_consent_of_every_server() {
        let (yes, no, state) = (Some(true), Some(false), cluster());
        assert_eq!(decision(&state, &[yes, yes]), yes);
        assert_eq!([decision(&state, &[yes, no]), decision(&state, &[None, no])], [no; 2]);
        assert_eq!([decision(&state, &[yes, None]), decision(&state, &[yes])], [None; 2]);
        let paused = ClusterState { pause: Some(Pause::default()), ..cluster() };
        let mixed = ClusterState { safe_defaults: None, ..cluster() };
        assert_eq!([decision(&paused, &[yes, yes]), decision(&mixed, &[yes, yes])], [None; 2]);
    }

    #[test]
    fn first_decision_is_final() {
        for first in [true, false] {
            let mut state = cluster();
            record(&mut state, Some(first));
            assert_eq!(decision(&state, &[Some(!first); 2]), None);
            for late in [None, Some(!first)] {
                record(&mut state, late);
                assert_eq!(state.enables_tls(), Some(first));
            }
            assert_eq!(state.defaults_to_record(5, None), None);
        }
    }

    #[test]
    fn creation_has_the_decision() {
        let (system_identifier, config) = (String::from("7"), json!({}));
        let (defaults, ready) = (Some(SafeDefaults::FIRST), report(Some(true)));
        let mut command =
            Command::Initialised { epoch: 1, system_identifier, config, defaults, copy: 1 };
        cluster().add_tls_decision(&mut command, |_| Some(&ready));
        assert_eq!(json!(command)["Initialised"]["defaults"]["ssl"], true);

        let mut state = ClusterState { config: None, safe_defaults: None, ..cluster() };
        assert!(state.anticipates_tls(&[&report(None)]));
        assert!(!state.anticipates_tls(&[&report(Some(false))]));
        assert!(!cluster().anticipates_tls(&[]));
        state.members.get_mut(&3).expect("the witness").version = "0.10.0".into();
        assert!(!state.anticipates_tls(&[]));
    }

    #[test]
    fn copy_waits_for_the_decision_and_the_certificate() {
        let (mut state, mut source) = (cluster(), report(None));
        assert!(state.is_tls_pending(&source));
        assert!(!ClusterState { safe_defaults: None, ..cluster() }.is_tls_pending(&source));
        record(&mut state, Some(true));
        assert!(state.is_tls_pending(&source));
        source.tls.as_mut().expect("a report").certificates = Some(String::new());
        assert!(!state.is_tls_pending(&source));
    }

    /// The text is a stored format.
    #[test]
    fn entry_keeps_its_encoding() {
        let text = r#"{"SetDefaults":{"defaults":{"synchronous_mode":"quorum","synchronous_node_count":1,"synchronous_cross_site":"any","ssl":true}}}"#;
        let defaults = SafeDefaults { ssl: Some(true), ..SafeDefaults::FIRST };
        assert_eq!(json!(Command::SetDefaults { defaults }).to_string(), text);
    }
}

//! This node's state of the TLS that Surus enables by default.
use std::collections::BTreeMap;
use std::time::Instant;

use crate::node::NodeContext;
use crate::postgres::Server;
use crate::tls::self_signed::Pair;
use surus_pure::cluster::encryption::TlsFacts;
use surus_pure::postgres::default_tls::{MemberCertificates, Supply, may_skip_local_tls};

/// The state that `config_files::tls` maintains.
#[derive(Default)]
pub struct TlsState {
    /// What this member reports.
    pub(crate) report: TlsFacts,
    /// The settings that were last written, or `None` if this daemon has written none.
    pub(crate) supply: Option<Supply>,
    /// The generated certificate in the files.
    pub(crate) certificate: Option<String>,
    /// Whether the running server is known to present `certificate`.
    pub(crate) is_confirmed: bool,
    /// The next certificate of a running server, and the time at which it was published.
    pub(crate) successor: Option<(Pair, Instant)>,
    /// Whether a rule or a setting of the operator may require TLS of local sessions.
    pub(crate) keeps_local_tls: bool,
    /// The stored certificates of the members, by the names of their files.
    pub(crate) members: BTreeMap<String, String>,
    /// See [`MemberCertificates::has_client_certificate`].
    pub(crate) has_client_certificate: bool,
    /// The member in the last primary_conninfo, and whether its certificate was known.
    pub(crate) upstream: Option<(String, bool)>,
}

impl NodeContext {
    /// Returns the certificates by which this node verifies the members' servers.
    pub(crate) fn member_certificates(&self) -> MemberCertificates {
        let dir = self.server.borrow().as_ref().map(Server::member_certificates_dir);
        let mut known = MemberCertificates { dir: dir.unwrap_or_default(), ..Default::default() };
        if self.view().cluster.enables_tls() == Some(true) {
            let state = self.tls.borrow();
            known.files.extend(state.members.keys().cloned());
            known.has_client_certificate = state.has_client_certificate;
        }
        known
    }

    /// Returns `server` with a connection that uses the default TLS only after a refusal.
    pub(crate) fn without_local_tls(&self, mut server: Server) -> Server {
        if self.view().cluster.enables_tls() == Some(true)
            && !self.tls.borrow().keeps_local_tls
            && may_skip_local_tls(&server.connection.options)
        {
            server.connection.options.push(("sslmode".into(), "allow".into()));
        }
        server
    }

    /// Returns this member's report, or `None` if it has nothing to report.
    pub(crate) fn tls_facts(&self) -> Option<Box<TlsFacts>> {
        let state = self.tls.borrow();
        (state.report != TlsFacts::default()).then(|| Box::new(state.report.clone()))
    }
}

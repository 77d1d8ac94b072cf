//! Validates access to the Raft port (SEC-5). A Raft peer can change everything, so a missing
//! password is an error if other hosts can connect.
use crate::config::Raft;
use crate::config::parse::reader::Section;
use crate::config::value::host_port::is_loopback;

/// Shorter passwords can be guessed.
const PASSWORD_CHARS_MIN: usize = 16;

/// The peers that may connect to the Raft port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerAccess {
    /// Peers that know `raft.password`.
    Password,
    /// Local processes of root and of the daemon's OS user. Applies if there is no password and all
    /// addresses are loopback addresses.
    Loopback,
    /// Peers that the Raft log admits. Applies if there is no password, and either no partner is
    /// configured, an address is not a loopback address, or this node joins with a token.
    Members,
    /// Any peer, as enabled by `raft.insecure`.
    Insecure,
}

impl Raft {
    /// Returns the access that this section grants. A password always takes precedence. A file that
    /// names other hosts without a password is invalid and admits no peer.
    pub fn access(&self) -> PeerAccess {
        let hosts = self.partner_addrs.iter().chain([&self.self_addr, &self.bind_addr]);
        match () {
            () if self.password.is_some() => PeerAccess::Password,
            () if self.has_token() => PeerAccess::Members,
            () if self.insecure => PeerAccess::Insecure,
            () if self.partner_addrs.is_empty() => PeerAccess::Members,
            () if hosts.into_iter().all(|addr| is_loopback(&addr.host)) => PeerAccess::Loopback,
            () => PeerAccess::Members,
        }
    }

    fn has_token(&self) -> bool {
        self.token.is_some() || self.token_file.is_some()
    }
}

/// Reports errors and warnings about peer access.
pub(crate) fn check(section: &Section, raft: &Raft) {
    if raft.password.is_some() && raft.has_token() {
        let key = if raft.token.is_some() { "token" } else { "token_file" };
        section.fault(key, "is an alternative to raft.password; remove one of them");
    }
    if raft.password.is_none() && raft.password_previous.is_some() {
        section.warn(
            "password_previous",
            "has no effect without raft.password; set raft.password as well",
        );
    }
    match raft.access() {
        PeerAccess::Password => {
            let length = raft.password.as_ref().map_or(0, |secret| secret.0.chars().count());
            if length < PASSWORD_CHARS_MIN {
                let message = format!(
                    "is shorter than {PASSWORD_CHARS_MIN} characters and can be guessed; use a \
                     long random string that is the same on every node"
                );
                section.warn("password", message);
            }
            if raft.password_previous.is_some() {
                let message = "is accepted in addition to raft.password; remove it once all nodes have the \
                     new password";
                section.warn("password_previous", message);
            }
        }
        PeerAccess::Insecure => section.warn(
            "insecure",
            "lets anyone who can reach raft.bind_addr change everything and run commands as \
             PostgreSQL's OS user; set the same raft.password on every node instead",
        ),
        PeerAccess::Members if !(raft.partner_addrs.is_empty() || raft.has_token()) => section
            .fault(
                "password",
                "is missing, so anyone who can reach raft.bind_addr could change everything; set \
                 a long random string that is the same on every node, or join with a token \
                 (`surus ctl token new`)",
            ),
        PeerAccess::Loopback | PeerAccess::Members => {}
    }
}

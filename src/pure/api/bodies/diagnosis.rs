//! The reason why a member is out of service, as `GET /cluster` and `GET /why` report it.
use serde::{Deserialize, Serialize};

/// The severity of a finding, ordered from most to least urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// There is no leader, or one more failure would leave the cluster without one.
    Critical,
    /// The cluster is less resilient than it was configured to be.
    Warning,
    Info,
}

/// The serialized names are the IDs of the doctor's findings, except where noted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    Silent,
    BrokenData,
    DiskHangs,
    PostmasterHangs,
    NoAnswer,
    StartFailed,
    Retrying,
    Building,
    BuildStalled,
    CopyFails,
    Diverged,
    CannotStream,
    WalRemoved,
    NoWal,
    ReplayDelayed,
    ReplayConflict,
    LeaderStopped,
    PrimaryDown,
    NotAReplica,
    /// The member is creating the cluster. Its finding is `not_running`.
    Initializing,
    /// A flow or a command takes long, but that is not why the member is out of service.
    Waiting,
    #[serde(other)]
    NotRunning,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Diagnosis {
    pub cause: Cause,
    pub severity: Severity,
    pub description: String,
    /// The last error, until an attempt succeeds.
    pub error: Option<String>,
    /// False if the condition ends without the operator.
    pub needs_operator: bool,
    pub remedy: String,
    /// The last output of the command that is running.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<String>,
}

impl Diagnosis {
    pub(crate) fn fault(cause: Cause, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Diagnosis {
            cause,
            severity: Severity::Warning,
            description: text.into(),
            error: None,
            needs_operator: true,
            remedy: remedy.into(),
            last_lines: Vec::new(),
        }
    }

    pub(crate) fn wait(cause: Cause, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Diagnosis { needs_operator: false, ..Diagnosis::fault(cause, text, remedy) }
    }

    pub(crate) fn with_error(self, error: &str) -> Self {
        Diagnosis { error: Some(error.into()), ..self }
    }

    pub(crate) fn rated(self, severity: Severity) -> Self {
        Diagnosis { severity, ..self }
    }

    /// Returns the description and the error as one sentence. Some errors include the description.
    pub fn text(&self) -> String {
        use Cause::{BuildStalled, CannotStream, StartFailed, WalRemoved};
        match (&self.error, self.cause) {
            (Some(error), StartFailed | CannotStream | WalRemoved | BuildStalled) => error.clone(),
            (Some(error), _) => format!("{}: {error}", self.description),
            (None, _) => self.description.clone(),
        }
    }
}

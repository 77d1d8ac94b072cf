//! What a member reports about a flow that is waiting, and about the commands that it is running.
use serde::{Deserialize, Serialize};

/// The innermost flow of a member, once it has stayed in a waiting state for some time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingFlow {
    pub flow: String,
    pub state: String,
    pub elapsed_s: u64,
    /// The time until the state's timer expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_s: Option<u64>,
}

/// The purpose for which Surus runs a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommandKind {
    ReplicaMethod,
    /// The method of a bootstrap or of a restore.
    BootstrapMethod,
    /// `post_bootstrap`, or `restore.check` in a restore.
    PostBootstrap,
    PrePromote,
    BeforeStop,
    Callback,
    /// A program of PostgreSQL. Surus supervises it, so only its output is shown.
    Tool,
    /// Any other command, including a kind that only a later version knows.
    #[serde(other)]
    Other,
}

/// A command that has been running for some time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandReport {
    pub kind: CommandKind,
    /// The name of the method, callback or setting. It contains no arguments.
    pub name: String,
    pub process_group: i32,
    pub elapsed_s: u64,
    /// The time since the command last showed any activity.
    pub idle_s: u64,
    /// The total time after which Surus kills the command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_s: Option<u64>,
    /// The last lines of output, without secrets and control characters.
    #[serde(default)]
    pub last_lines: Vec<String>,
}

//! Arguments of `members` and `arbiter`.
use clap::{Args, Subcommand};

use super::Format;

#[derive(Args, Debug)]
pub struct Members {
    /// Cluster name; default: the scope in the configuration file
    pub cluster: Option<String>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
    /// Subcommand; if omitted, the members are listed
    #[command(subcommand)]
    pub task: Option<MembersTask>,
}

#[derive(Subcommand, Debug)]
pub enum MembersTask {
    /// Print the configuration settings for a new node, including a join token
    Add(AddMember),
    /// Make a member a Raft voter again
    Promote(NamedMember),
    /// Make a member a non-voter; it remains a replica and can still become the leader
    Demote(NamedMember),
    /// Remove a permanently lost member and its vote
    Remove(RemoveMember),
    /// Remove a lost member and transfer its vote to another member
    Replace(ReplaceMember),
    /// Set a member's new Raft address, if the other members do not discover it automatically
    Move(MoveMember),
    /// Compare the replicated cluster state on all members
    Check,
    /// Rotate the keys with which members authenticate to each other
    Rekey(RekeyMembers),
}

#[derive(Args, Debug)]
pub struct AddMember {
    /// Add a witness: a voter without PostgreSQL
    #[arg(long, conflicts_with = "learner")]
    pub witness: bool,
    /// Add a learner: a non-voter with PostgreSQL
    #[arg(long)]
    pub learner: bool,
    /// Time within which the node must join, in seconds or with a unit
    #[arg(long, default_value = "1h")]
    pub ttl: String,
    /// Wait until the node has joined and is a voter
    #[arg(long)]
    pub wait: bool,
}

#[derive(Args, Debug)]
pub struct NamedMember {
    /// The member's name
    pub name: String,
}

#[derive(Args, Debug)]
pub struct RekeyMembers {
    /// Names of the members
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    pub names: Vec<String>,
    /// Rotate the keys of all members, one at a time
    #[arg(long)]
    pub all: bool,
}

#[derive(Args, Debug)]
pub struct RemoveMember {
    /// The member's name
    pub name: String,
    /// Succeed if the member does not exist
    #[arg(long)]
    pub if_exists: bool,
    /// Remove the member even if it is reachable; use this for a node that you do not control and
    /// cannot stop
    #[arg(long)]
    pub even_if_alive: bool,
    /// Only report whether the member can be removed
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}

#[derive(Args, Debug)]
pub struct ReplaceMember {
    /// The lost member's name
    pub name: String,
    /// The member that receives the vote
    #[arg(long, value_name = "NAME")]
    pub with: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub force: bool,
}

#[derive(Args, Debug)]
pub struct MoveMember {
    /// The member's name
    pub name: String,
    /// The member's new Raft address
    #[arg(value_name = "HOST:PORT")]
    pub address: String,
}

#[derive(Args, Debug)]
pub struct Arbiter {
    /// Subcommand; if omitted, the arbiter is shown
    #[command(subcommand)]
    pub task: Option<ArbiterTask>,
}

#[derive(Subcommand, Debug)]
pub enum ArbiterTask {
    /// Show which member is the arbiter and why
    Show,
    /// Transfer the arbiter role to another voter
    Move(NamedMember),
}

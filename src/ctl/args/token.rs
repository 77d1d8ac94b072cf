//! Arguments of `token`.
use clap::{Args, Subcommand, ValueEnum};

use super::Format;

#[derive(Args, Debug)]
pub struct Token {
    /// The token command to run
    #[command(subcommand)]
    pub task: TokenTask,
}

#[derive(Subcommand, Debug)]
pub enum TokenTask {
    /// Create and print a token to set as `raft.token` in the configuration file of a joining node
    New(NewToken),
    /// List the cluster's join tokens; their secrets are not stored
    List(ListTokens),
    /// Revoke a token
    Revoke(RevokeToken),
}

#[derive(Args, Debug)]
pub struct NewToken {
    /// Role of the nodes that the token admits: a learner runs PostgreSQL but does not vote; a
    /// witness votes but does not run PostgreSQL
    #[arg(long, value_enum, default_value_t)]
    pub role: JoinRole,
    /// Time until the token expires, in seconds or with a unit
    #[arg(long, default_value = "1h")]
    pub ttl: String,
    /// Number of nodes that the token admits
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub uses: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum JoinRole {
    #[default]
    Any,
    Voter,
    Learner,
    Witness,
}

#[derive(Args, Debug)]
pub struct ListTokens {
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
}

#[derive(Args, Debug)]
pub struct RevokeToken {
    /// Token ID, as shown by `token list`
    pub id: String,
}

//! Arguments of `wait`.
use clap::Args;
use surus_pure::api::format::units;

use super::Format;
use crate::ctl::command::wait::condition::Condition;

#[derive(Args, Debug)]
pub struct Wait {
    /// Conditions that must hold together: leader, leader=NAME, streaming=N, no-pending-restart or
    /// may-stop=NAME
    ///
    /// leader: the primary accepts writes, or the standby leader is running. With a name, the
    /// leader must be that member.
    ///
    /// streaming=N: at least N replicas are streaming on the leader's timeline.
    ///
    /// no-pending-restart: PostgreSQL is running on every member and needs no restart. A member
    /// takes a few seconds to notice a configuration change.
    ///
    /// may-stop=NAME: the host of this member can be stopped without an outage. The member is not
    /// the leader, the cluster is not paused, the leader accepts writes, every other replica is
    /// streaming within maximum_lag_on_failover, the other voters are a majority, and
    /// synchronous_mode_strict keeps a standby.
    #[arg(required = true, value_name = "CONDITION")]
    pub conditions: Vec<Condition>,
    /// Give up after this time, in seconds or with a unit; 0 checks once; default: after 60 s in
    /// which no long step makes progress
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub timeout: Option<u64>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub format: Format,
}

fn seconds(text: &str) -> Result<u64, &'static str> {
    let ms = units::milliseconds(text).and_then(|ms| u64::try_from(ms).ok());
    let seconds = text.parse().ok().or(ms.map(|ms| ms.div_ceil(1000)));
    seconds.ok_or("expected a duration such as 60 or 2min")
}

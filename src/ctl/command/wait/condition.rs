//! Parses the conditions of `wait`.
use std::fmt;
use std::str::FromStr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The leader serves clients, and is the named member if a name is given.
    Leader(Option<String>),
    /// At least this many replicas are streaming.
    Streaming(usize),
    NoPendingRestart,
    /// The named member can be stopped without an outage.
    MayStop(String),
}

impl FromStr for Condition {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Condition, &'static str> {
        let parsed = match text.split_once('=') {
            None if text == "leader" => Some(Condition::Leader(None)),
            None if text == "no-pending-restart" => Some(Condition::NoPendingRestart),
            Some((_, "")) => None,
            Some(("leader", name)) => Some(Condition::Leader(Some(name.to_owned()))),
            Some(("streaming", count)) => count.parse().ok().map(Condition::Streaming),
            Some(("may-stop", name)) => Some(Condition::MayStop(name.to_owned())),
            _ => None,
        };
        parsed
            .ok_or("expected leader, leader=NAME, streaming=N, no-pending-restart or may-stop=NAME")
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Condition::Leader(None) => f.write_str("leader"),
            Condition::Leader(Some(name)) => write!(f, "leader={name}"),
            Condition::Streaming(count) => write!(f, "streaming={count}"),
            Condition::NoPendingRestart => f.write_str("no-pending-restart"),
            Condition::MayStop(name) => write!(f, "may-stop={name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_conditions_round_trip() {
        for text in ["leader", "leader=a=b", "streaming=2", "no-pending-restart", "may-stop=pg1"] {
            assert_eq!(text.parse::<Condition>().map(|it| it.to_string()), Ok(text.to_owned()));
        }
    }

    /// An unset shell variable must not turn `leader=$NAME` into `leader`.
    #[test]
    fn unknown_or_incomplete_condition_is_rejected() {
        for text in ["", "leder", "leader=", "streaming", "streaming=-1", "may-stop", "may-stop="] {
            assert!(text.parse::<Condition>().is_err(), "{text}");
        }
    }
}

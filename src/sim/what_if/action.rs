//! Parses the actions of `surus what-if`, such as `kill n2`, `cut n1 n3` and `wait 10s`.
use crate::fault::{Fault, Target};
use surus_pure::cluster::Millis;
use surus_pure::problem::{Problem, ResultExt, problem};

use super::dump::Dumped;

/// A duration far longer than any run.
const FOREVER: Millis = 1 << 40;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Action {
    /// The user's text, and the faults that are injected simultaneously for it.
    Inject(String, Vec<Fault>),
    Wait(Millis),
}

/// Every action, for the help and for errors.
pub(super) const GRAMMAR: &str = "`kill NAME` (the host loses power), `kill daemon NAME`, \
     `kill postgres NAME`, `freeze NAME` (only the daemon), `freeze host NAME`, \
     `stick disk NAME` (the host's writes block), `stop NAME` (a clean shutdown), \
     `start NAME` (ends any of these), `cut NAME` (from all members), `cut NAME NAME`, \
     `mend NAME` (restores its links), `switchover` or `wait 10s`";

/// Parses one action.
///
/// # Errors
/// Returns an error that names the invalid part and lists the valid forms.
pub(super) fn parse(text: &str, dumped: &Dumped) -> Result<Action, Problem> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let node = |name: &str| {
        let known = || {
            let mut names = dumped.names();
            names.sort();
            format!("`{text}`: member {name} does not exist; the members are {}", names.join(", "))
        };
        dumped.number_of(name).ok_or_else(known)
    };
    let target = |name: &str| node(name).map(Target::Node);
    let all = |faults: &[Fault]| Ok(Action::Inject(text.to_owned(), faults.to_vec()));
    let one = |fault: Fault| all(&[fault]);
    let ms = FOREVER;
    match words[..] {
        ["kill", name] => one(Fault::PowerCut { target: target(name)?, ms }),
        ["kill", "daemon", name] => one(Fault::KillDaemon { target: target(name)?, back_ms: ms }),
        ["kill", "postgres", name] => one(Fault::KillPostgres { target: target(name)? }),
        ["freeze", name] => one(Fault::Freeze { target: target(name)?, ms }),
        ["freeze", "host", name] => one(Fault::Sleep { target: target(name)?, ms }),
        ["cut", name] => one(Fault::Isolate { target: target(name)?, ms }),
        ["cut", from, to] => {
            let (from, to) = (node(from)?, node(to)?);
            let one_way = |from, to| Fault::CutOneWay { from, to, ms };
            all(&[one_way(from, to), one_way(to, from)])
        }
        ["mend", name] => one(Fault::MendNode { node: node(name)? }),
        ["start", name] => {
            let node = node(name)?;
            all(&[
                Fault::Wake { node },
                Fault::Thaw { node },
                Fault::Unstick { node },
                Fault::PowerBack { node },
                Fault::Start { node },
            ])
        }
        ["stop", name] => one(Fault::Stop { target: target(name)?, ms }),
        ["stick", "disk", name] => one(Fault::StickDisk { target: target(name)?, ms }),
        ["switchover"] => one(Fault::Switchover),
        ["wait", time] => crate::cli::duration(time)
            .map(|time| Action::Wait(time.as_millis() as Millis))
            .context(format_args!("`{text}`")),
        _ => Err(problem!("invalid action `{text}`; use {GRAMMAR}")),
    }
}

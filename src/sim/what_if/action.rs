//! Parses the actions of `surus what-if`, such as `kill n2`, `cut n1 n3` and `wait 10s`.
use crate::fault::{Fault, Target};
use surus_pure::cluster::Millis;
use surus_pure::problem::{Problem, ResultExt, problem};

use super::start::Dumped;

/// A duration far longer than any run.
const FOREVER: Millis = 1 << 40;

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Faults that are injected simultaneously.
    Inject(Vec<Fault>),
    Wait(Millis),
}

pub const GRAMMAR: &str = "use `kill NAME` (the entire host), `kill daemon NAME`, `kill postgres NAME`, `freeze NAME`, \
     `cut NAME` (from all members), `cut NAME NAME`, `mend NAME`, `start NAME`, `stop NAME`, \
     `stick disk NAME`, `switchover`, or `wait 10s`";

/// Parses one action.
///
/// # Errors
/// Returns an error that names the invalid part and lists the valid forms.
pub fn parse(text: &str, dumped: &Dumped) -> Result<Action, Problem> {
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
    let one = |fault: Fault| Ok(Action::Inject(vec![fault]));
    let ms = FOREVER;
    match words[..] {
        ["kill", name] => one(Fault::PowerCut { target: target(name)?, ms }),
        ["kill", "daemon", name] => one(Fault::KillDaemon { target: target(name)?, back_ms: ms }),
        ["kill", "postgres", name] => one(Fault::KillPostgres { target: target(name)? }),
        ["freeze", name] => one(Fault::Freeze { target: target(name)?, ms }),
        ["cut", name] => one(Fault::Isolate { target: target(name)?, ms }),
        ["cut", from, to] => {
            let (from, to) = (node(from)?, node(to)?);
            let one_way = |from, to| Fault::CutOneWay { from, to, ms };
            Ok(Action::Inject(vec![one_way(from, to), one_way(to, from)]))
        }
        ["mend", name] => one(Fault::MendNode { node: node(name)? }),
        ["start", name] => {
            let node = node(name)?;
            let thaw = [Fault::Thaw { node }, Fault::Unstick { node }];
            let start = [Fault::PowerBack { node }, Fault::Start { node }];
            Ok(Action::Inject(thaw.into_iter().chain(start).collect()))
        }
        ["stop", name] => one(Fault::Stop { target: target(name)?, ms }),
        ["stick", "disk", name] => one(Fault::StickDisk { target: target(name)?, ms }),
        ["switchover"] => one(Fault::Switchover),
        ["wait", time] => crate::cli::duration(time)
            .map(|time| Action::Wait(time.as_millis() as Millis))
            .context(format_args!("`{text}`")),
        _ => Err(problem!("invalid action `{text}`; {GRAMMAR}")),
    }
}

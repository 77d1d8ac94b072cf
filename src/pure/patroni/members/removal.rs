//! The terms of `DELETE /members/NAME`, as its query has them.
use serde_json::Value;

use crate::patroni::Answer;
use crate::patroni::admin::reinit::flag;

/// What a request for a removal says beside the member's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removal {
    /// Also a member that answers is removed.
    pub even_if_alive: bool,
    /// None is removed: the answer says whether it may be.
    pub dry_run: bool,
}

impl Removal {
    /// Reads a query as it was sent. A parameter without `=` is a yes, as `surus ctl` sends it.
    ///
    /// # Errors
    /// An unknown parameter, or a value that is neither yes nor no. Taken for either answer, a slip in one of the two
    /// could remove a member that runs.
    pub fn asked(query: &str) -> Result<Removal, Answer> {
        let mut removal = Removal::default();
        for part in query.split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, "true"));
            let wanted = match name {
                "even_if_alive" => &mut removal.even_if_alive,
                "dry_run" => &mut removal.dry_run,
                _ => {
                    let text =
                        format!("unknown parameter {name}; there are even_if_alive, dry_run");
                    return Err(Answer::new(400, text));
                }
            };
            *wanted = flag(Some(&Value::from(value)), name)? == Some(true);
        }
        Ok(removal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `even_if_alive=flase` removed a member that runs, and `dryrun` one that was only asked about.
    #[test]
    fn only_a_plain_yes_removes_a_member_that_answers() {
        let asked = |query: &str| {
            let read = Removal::asked(query).map(|it| (it.even_if_alive, it.dry_run));
            read.map_err(|answer| (answer.code, answer.text))
        };
        for yes in ["even_if_alive", "even_if_alive=true", "even_if_alive=1", "even_if_alive=ON"] {
            assert_eq!(asked(yes), Ok((true, false)), "{yes}");
        }
        assert_eq!(asked("even_if_alive=no&dry_run=yes"), Ok((false, true)));
        assert_eq!(asked("dry_run&even_if_alive"), Ok((true, true)));
        assert_eq!(asked(""), Ok((false, false)));
        for (slip, told) in [
            ("even_if_alive=flase", "even_if_alive must be true or false, not \"flase\""),
            ("even_if_alive=", "even_if_alive must be true or false, not \"\""),
            ("dry_run=ture", "dry_run must be true or false, not \"ture\""),
            ("dryrun", "unknown parameter dryrun; there are even_if_alive, dry_run"),
        ] {
            assert_eq!(asked(slip), Err((400, told.to_owned())), "{slip}");
        }
    }
}

//! Parses the query options of `DELETE /members/NAME`.
use serde_json::Value;

use crate::api::Answer;
use crate::api::admin::fields::flag;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removal {
    /// Whether to remove the member even if it is responding.
    pub even_if_alive: bool,
    /// Whether to only report if the member may be removed, without removing it.
    pub dry_run: bool,
}

impl Removal {
    /// Parses a raw query string. A parameter without `=`, as `surus ctl` sends it, means true.
    ///
    /// # Errors
    /// Returns an error for an unknown parameter or a value that is not a boolean. If either were
    /// given a default, a typo could remove a running member.
    pub fn from_query(query: &str) -> Result<Removal, Answer> {
        let mut removal = Removal::default();
        for part in query.split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, "true"));
            let wanted = match name {
                "even_if_alive" => &mut removal.even_if_alive,
                "dry_run" => &mut removal.dry_run,
                _ => {
                    let text = format!(
                        "unknown parameter {name}; valid parameters are even_if_alive, dry_run"
                    );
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

    /// `even_if_alive=flase` must not remove a running member, and `dryrun` must not turn a check
    /// into a removal.
    #[test]
    fn removal_query_rejects_typos() {
        let from_query = |query: &str| {
            let read = Removal::from_query(query).map(|it| (it.even_if_alive, it.dry_run));
            read.map_err(|answer| (answer.code, answer.text))
        };
        for yes in ["even_if_alive", "even_if_alive=true", "even_if_alive=1", "even_if_alive=ON"] {
            assert_eq!(from_query(yes), Ok((true, false)), "{yes}");
        }
        assert_eq!(from_query("even_if_alive=no&dry_run=yes"), Ok((false, true)));
        assert_eq!(from_query("dry_run&even_if_alive"), Ok((true, true)));
        assert_eq!(from_query(""), Ok((false, false)));
        for (typo, expected) in [
            ("even_if_alive=flase", "even_if_alive must be true or false, not \"flase\""),
            ("even_if_alive=", "even_if_alive must be true or false, not \"\""),
            ("dry_run=ture", "dry_run must be true or false, not \"ture\""),
            ("dryrun", "unknown parameter dryrun; valid parameters are even_if_alive, dry_run"),
        ] {
            assert_eq!(from_query(typo), Err((400, expected.to_owned())), "{typo}");
        }
    }
}

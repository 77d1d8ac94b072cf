//! Chooses between the previous and the new credentials of a PostgreSQL account after a reload.
//!
//! The file and the role cannot be changed at the same instant. A member therefore keeps the
//! previous credentials while only they work.
use crate::backoff::Backoff;
use crate::config::{PgUser, Postgresql};

/// An account of `postgresql.authentication`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Account {
    Superuser,
    Replication,
    Rewind,
}

impl Account {
    /// The superuser is first, because it stands in for a rewind account that is not set.
    pub const ALL: [Account; 3] = [Account::Superuser, Account::Replication, Account::Rewind];

    pub fn key(self) -> &'static str {
        match self {
            Account::Superuser => "postgresql.authentication.superuser",
            Account::Replication => "postgresql.authentication.replication",
            Account::Rewind => "postgresql.authentication.rewind",
        }
    }

    /// Returns the credentials that `own` sets for this account.
    pub fn get(self, own: &Postgresql) -> Option<&PgUser> {
        match self {
            Account::Superuser => Some(&own.superuser),
            Account::Replication => Some(&own.replication),
            Account::Rewind => own.rewind.as_ref(),
        }
    }

    /// Returns `own` with `user` for this account.
    pub fn with(self, own: &Postgresql, user: Option<&PgUser>) -> Postgresql {
        let (mut own, user) = (own.clone(), user.cloned());
        match self {
            Account::Superuser => own.superuser = user.unwrap_or_default(),
            Account::Replication => own.replication = user.unwrap_or_default(),
            Account::Rewind => own.rewind = user,
        }
        own
    }
}

/// Returns `own` with all credentials of `other`.
pub fn with_credentials(own: &Postgresql, other: &Postgresql) -> Postgresql {
    Account::ALL.into_iter().fold(own.clone(), |own, it| it.with(&own, it.get(other)))
}

/// Which credentials worked at one server. Neither works at a server that does not respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trial {
    pub previous: bool,
    pub new: bool,
}

impl Trial {
    pub fn is_decisive(self) -> bool {
        self.previous != self.new
    }
}

/// What the trials have shown so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No server has accepted either. The file's credentials apply, as they would after a restart.
    Unknown,
    /// Only the previous credentials work at the server of the trial with this index.
    Previous(usize),
    /// The new superuser works elsewhere, but the local server may not have replayed the change.
    New,
    /// The new credentials work, and the previous ones are no longer needed.
    Settled,
}

/// A change of one account's credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    pub account: Account,
    pub previous: Option<PgUser>,
    /// The credentials in the file.
    pub new: Option<PgUser>,
    pub verdict: Verdict,
}

impl Rotation {
    /// Records the trials, of which the first has the highest priority. For the superuser, that is
    /// the trial at the local server.
    pub fn record(&mut self, trials: &[Trial]) {
        let decisive = trials.iter().position(|it| it.is_decisive());
        let Some(index) = decisive.or_else(|| trials.iter().position(|it| it.new)) else { return };
        self.verdict = if !trials[index].new {
            Verdict::Previous(index)
        } else if self.account == Account::Superuser && !trials[0].new {
            Verdict::New
        } else {
            Verdict::Settled
        };
    }

    pub fn keeps_previous(&self) -> bool {
        matches!(self.verdict, Verdict::Previous(_))
    }

    /// Returns `own` with the credentials to use.
    pub fn apply(&self, own: &Postgresql) -> Postgresql {
        let user = if self.keeps_previous() { &self.previous } else { &self.new };
        self.account.with(own, user.as_ref())
    }
}

/// The changes that are not settled. They are not stored, so that a password which the operator has
/// removed from the file does not remain on disk.
#[derive(Clone, Debug, Default)]
pub struct Rotations {
    pub pending: Vec<Rotation>,
    /// Limits the rate of the trials, because a server logs each refused login.
    pub backoff: Backoff,
}

impl Rotations {
    /// Returns the changes after a reload from the credentials `in_use` to those of `file`.
    pub fn after_reload(&self, in_use: &Postgresql, file: &Postgresql) -> Rotations {
        let rotation = |account: Account| {
            let new = account.get(file).cloned();
            let (previous, verdict) = match self.pending.iter().find(|it| it.account == account) {
                Some(earlier) if earlier.new == new || earlier.verdict != Verdict::New => {
                    (earlier.previous.clone(), earlier.verdict)
                }
                _ => (account.get(in_use).cloned(), Verdict::Unknown),
            };
            (previous != new).then_some(Rotation { account, previous, new, verdict })
        };
        let pending = Account::ALL.into_iter().filter_map(rotation).collect();
        Rotations { pending, backoff: Backoff::default() }
    }

    /// Returns `in_use` with the credentials of the file that was last loaded.
    pub fn as_in_file(&self, in_use: &Postgresql) -> Postgresql {
        self.pending.iter().fold(in_use.clone(), |own, it| it.account.with(&own, it.new.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load;
    use std::collections::BTreeMap;
    use std::path::Path;

    const PREVIOUS: Trial = Trial { previous: true, new: false };
    const NEW: Trial = Trial { previous: false, new: true };
    const BOTH: Trial = Trial { previous: true, new: true };
    const NEITHER: Trial = Trial { previous: false, new: false };

    fn file(password: &str) -> Postgresql {
        let text = super::super::tests::FILE.replace("old-super", password);
        let config = load(Path::new("f"), &text, &BTreeMap::new()).expect("the file is valid");
        config.postgresql.expect("the file has the section")
    }

    fn changed(trials: &[Trial]) -> Rotations {
        let mut rotations = Rotations::default().after_reload(&file("a"), &file("b"));
        rotations.pending[0].record(trials);
        rotations
    }

    #[test]
    fn previous_credentials_are_kept_only_if_only_they_work() {
        for (trials, verdict, password) in [
            (&[PREVIOUS][..], Verdict::Previous(0), "a"),
            // Peer authentication accepts any password.
            (&[BOTH, PREVIOUS], Verdict::Previous(1), "a"),
            (&[BOTH, NEITHER], Verdict::Settled, "b"),
            // A delayed replica has not replayed the change of the role.
            (&[PREVIOUS, NEW], Verdict::Previous(0), "a"),
            (&[NEITHER, NEW], Verdict::New, "b"),
            (&[NEITHER, NEITHER], Verdict::Unknown, "b"),
            (&[NEW], Verdict::Settled, "b"),
        ] {
            let rotation = changed(trials).pending.remove(0);
            assert_eq!(rotation.verdict, verdict, "{trials:?}");
            assert_eq!(rotation.apply(&file("x")).superuser, file(password).superuser);
        }
    }

    #[test]
    fn failed_trial_changes_nothing() {
        let mut rotation = changed(&[PREVIOUS]).pending.remove(0);
        rotation.record(&[NEITHER]);
        assert!(rotation.keeps_previous());
    }

    #[test]
    fn later_reload_remembers_the_credentials_that_last_worked() {
        let previous = |trials: &[Trial], in_use: &str, next: &str| {
            let after = changed(trials).after_reload(&file(in_use), &file(next));
            after.pending.first().and_then(|it| Some(it.previous.clone()?.password?.0))
        };
        assert_eq!(previous(&[PREVIOUS], "a", "c").as_deref(), Some("a"));
        assert_eq!(previous(&[NEITHER], "b", "b").as_deref(), Some("a"));
        assert_eq!(previous(&[NEITHER], "b", "c").as_deref(), Some("a"));
        assert_eq!(previous(&[NEITHER, NEW], "b", "c").as_deref(), Some("b"));
        assert_eq!(previous(&[PREVIOUS], "a", "a"), None);
    }
}

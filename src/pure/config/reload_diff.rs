//! Determines the effect of a configuration reload on a running node. Each changed key is applied,
//! deferred until a restart, or rejected.
//!
//! This is the only place where an old configuration becomes a new one. A value that requires a
//! restart of Surus keeps its old value in the result, so that all parts of the daemon use the same
//! value.
//!
//! The effect of each key is declared in `keys.rs`.
pub mod credentials;

use std::fmt;
use std::path::PathBuf;

use super::keys::{self, Reload};
use super::{Config, PostgresSettings, Postgresql, Raft};
use crate::postgres::guc::recovery::ignored_target;

/// The effect of a changed key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Applied immediately.
    Now,
    /// Written to the configuration files. PostgreSQL reads it at its next start.
    RestartPostgresql,
    /// The old value remains until Surus is restarted.
    RestartSurus,
    /// Used only when a cluster is created. An existing cluster is unaffected.
    AtCreation,
    /// The previous credentials remain until PostgreSQL accepts the new ones.
    AwaitsRole,
    /// The old value remains because the new value was rejected for the given reason.
    Refused(String),
}

/// The effects that defer a valid change, and the message prefix for each effect.
const DEFERRED: [(Effect, &str); 4] = [
    (Effect::RestartSurus, "needs a restart of Surus"),
    (Effect::RestartPostgresql, "needs a restart of PostgreSQL"),
    (Effect::AtCreation, "has no effect on an existing cluster (use `surus ctl edit-config`)"),
    (
        Effect::AwaitsRole,
        "needs a change of the role's password or privileges (see `surus doctor`)",
    ),
];

/// Decodes a message in the response to a reload. Returns true if it reports a change that failed,
/// and false if the change only takes effect later. Clients rely on these prefixes.
pub fn is_failure(message: &str) -> bool {
    !DEFERRED.iter().any(|(_, start)| message.starts_with(start))
}

/// The keys changed by one reload, each with its effect, in file order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change(pub Vec<(&'static str, Effect)>);

impl Change {
    /// Returns true if `key` or any key below it has changed.
    pub fn touches(&self, key: &str) -> bool {
        self.0.iter().any(|(changed, _)| {
            changed.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        })
    }

    /// Marks `key` and all keys below it as rejected. The key may be unchanged if the problem is in
    /// the object that it refers to.
    pub fn refuse(&mut self, key: &'static str, why: impl ToString) {
        if !self.touches(key) {
            self.0.push((key, Effect::Now));
        }
        for (changed, effect) in &mut self.0 {
            let below = changed.strip_prefix(key).is_some_and(|rest| !rest.starts_with('_'));
            if below {
                *effect = Effect::Refused(why.to_string());
            }
        }
    }

    /// Records that the account `key` keeps its previous credentials.
    pub fn await_role(&mut self, key: &'static str) {
        self.0.retain(|(changed, _)| *changed != key);
        self.0.push((key, Effect::AwaitsRole));
    }

    fn keys(&self, wanted: &Effect) -> Vec<&'static str> {
        self.0.iter().filter(|(_, effect)| effect == wanted).map(|(key, _)| *key).collect()
    }

    /// Returns one message per kind of effect, listing the changed keys that are not yet in effect.
    pub fn pending(&self) -> Vec<String> {
        let mut messages = Vec::new();
        for (effect, what) in DEFERRED {
            let keys = self.keys(&effect);
            if !keys.is_empty() {
                messages.push(format!("{what}: {}", keys.join(", ")));
            }
        }
        for (key, effect) in &self.0 {
            if let Effect::Refused(why) = effect {
                messages.push(format!("refused: {key}: {why}"));
            }
        }
        messages
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("no settings changed");
        }
        let now = self.keys(&Effect::Now);
        let now = (!now.is_empty()).then(|| format!("applied: {}", now.join(", ")));
        let all: Vec<String> = now.into_iter().chain(self.pending()).collect();
        f.write_str(&all.join("; "))
    }
}

type Keys = Vec<(&'static str, Effect)>;

/// Returns the configuration in effect after reloading `new` over `old`, and the changed keys.
pub fn change(old: &Config, mut new: Config) -> (Config, Change) {
    let mut keys = Keys::new();
    if old.tags.site() != new.tags.site() {
        keys.push(("site", Effect::RestartSurus));
        new.tags.set_site(old.tags.site());
    }
    add(&mut keys, keys::compare_top(old, &mut new));
    add(&mut keys, keys::compare_log(&old.log, &mut new.log));
    add(&mut keys, keys::compare_restapi(&old.restapi, &mut new.restapi));
    add(&mut keys, keys::compare_ctl(&old.ctl, &mut new.ctl));
    add(&mut keys, keys::compare_raft(&old.raft, &mut new.raft));
    raft_passwords(&mut keys, &old.raft, &mut new.raft);
    match (&old.postgresql, &mut new.postgresql) {
        (Some(old), Some(new)) => {
            postgresql(&mut keys, old, new);
            refuse_recovery_target(&mut keys, &old.settings, &mut new.settings);
            add(&mut keys, keys::compare_settings(&old.settings, &mut new.settings));
        }
        (None, None) => {}
        _ => {
            keys.push(("postgresql", Effect::RestartSurus));
            new.postgresql = old.postgresql.clone();
        }
    }
    add(&mut keys, keys::compare_restore(&old.restore, &mut new.restore));
    add(&mut keys, keys::compare_watchdog(&old.watchdog, &mut new.watchdog));
    (new, Change(keys))
}

fn add(keys: &mut Keys, changed: Vec<(&'static str, Reload)>) {
    keys.extend(changed.into_iter().filter_map(|(key, reload)| match reload {
        Reload::Now => Some((key, Effect::Now)),
        Reload::RestartPostgresql => Some((key, Effect::RestartPostgresql)),
        Reload::RestartSurus => Some((key, Effect::RestartSurus)),
        Reload::AtCreation => Some((key, Effect::AtCreation)),
        Reload::Separately => None,
    }));
}

/// A change from one password to another applies immediately. Adding or removing the password
/// requires a restart, because peers that were admitted without one stay connected.
fn raft_passwords(keys: &mut Keys, old: &Raft, new: &mut Raft) {
    let is_immediate = old.password.is_some() && new.password.is_some();
    let effect = || if is_immediate { Effect::Now } else { Effect::RestartSurus };
    if old.password != new.password {
        keys.push(("raft.password", effect()));
    }
    if old.password_previous != new.password_previous {
        keys.push(("raft.password_previous", effect()));
    }
    if !is_immediate {
        new.password = old.password.clone();
        new.password_previous = old.password_previous.clone();
    }
}

fn postgresql(keys: &mut Keys, old: &Postgresql, new: &mut Postgresql) {
    add(keys, keys::compare_postgresql(old, new));
    // A `bin_dir` that names no version is used when the version of the data changes.
    let names_version = |dir: &PathBuf| !dir.to_string_lossy().contains("{major}");
    if old.bin_dir != new.bin_dir && new.bin_dir.as_ref().is_some_and(names_version) {
        keys.push(("postgresql.bin_dir", Effect::RestartSurus));
        new.bin_dir.clone_from(&old.bin_dir);
    } else if old.bin_dir != new.bin_dir {
        keys.push(("postgresql.bin_dir", Effect::Now));
    }
    // PostgreSQL does not listen on the new address until it is restarted.
    let moves = (&old.listen_addresses, old.port) != (&new.listen_addresses, new.port);
    let connect = keys.iter_mut().find(|(key, _)| *key == "postgresql.connect_address");
    if let Some((_, effect)) = connect.filter(|_| moves) {
        *effect = Effect::RestartPostgresql;
    }
}

/// Refuses all changes of `recovery_conf` if one of them adds a recovery target. The others, such
/// as the removal of a delay, are safe only together with the target, which Surus cannot apply.
fn refuse_recovery_target(keys: &mut Keys, old: &PostgresSettings, new: &mut PostgresSettings) {
    let Some(target) = ignored_target(new).filter(|_| ignored_target(old).is_none()) else {
        return;
    };
    if old.recovery_conf != new.recovery_conf {
        let why = format!("a standby cannot stop at {target}; no recovery setting was changed");
        keys.push(("postgresql.recovery_conf", Effect::Refused(why)));
        new.recovery_conf = old.recovery_conf.clone();
    }
}

#[cfg(test)]
mod tests;

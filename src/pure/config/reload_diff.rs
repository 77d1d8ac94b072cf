//! Determines the effect of a configuration reload on a running node. Each changed key is applied,
//! deferred until a restart, or rejected.
//!
//! This is the only place where an old configuration becomes a new one. A value that requires a
//! restart of Surus keeps its old value in the result, so that all parts of the daemon use the same
//! value.
//!
//! Invariant: every field of [`Config`] and of its sections is listed here. A missing field is a
//! compile error.
use std::fmt;

use super::{Config, Ctl, Log, PostgresSettings, Postgresql, Raft, RestApi, Watchdog};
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
    /// The old value remains because the new value was rejected for the given reason.
    Refused(String),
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

    fn keys(&self, wanted: &Effect) -> Vec<&'static str> {
        self.0.iter().filter(|(_, effect)| effect == wanted).map(|(key, _)| *key).collect()
    }

    /// Returns one message per kind of effect, listing the changed keys that are not yet in effect.
    pub fn pending(&self) -> Vec<String> {
        let mut messages = Vec::new();
        for (effect, what) in [
            (Effect::RestartSurus, "needs a restart of Surus"),
            (Effect::RestartPostgresql, "needs a restart of PostgreSQL"),
            (
                Effect::AtCreation,
                "has no effect on an existing cluster (use `surus ctl edit-config`)",
            ),
        ] {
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

/// Compares two values of one type field by field. `Inside` marks a field that is compared
/// separately, and `Unseen` a field that is not a configuration key. A field that requires a
/// restart of Surus is reset to its old value.
macro_rules! compare {
    ($keys:ident, $type:ident, $old:expr, $new:expr, $($field:ident $key:literal $effect:ident,)*)
    => {
        let $type { $($field: _),* } = $old;
        $(compare!(@ $keys, $old.$field, $new.$field, $key, $effect);)*
    };
    (@ $keys:ident, $old:expr, $new:expr, $key:literal, Inside) => {};
    (@ $keys:ident, $old:expr, $new:expr, $key:literal, Unseen) => {};
    (@ $keys:ident, $old:expr, $new:expr, $key:literal, RestartSurus) => {
        if $old != $new {
            $keys.push(($key, Effect::RestartSurus));
            $new = $old.clone();
        }
    };
    (@ $keys:ident, $old:expr, $new:expr, $key:literal, $effect:ident) => {
        if $old != $new {
            $keys.push(($key, Effect::$effect));
        }
    };
}

type Keys = Vec<(&'static str, Effect)>;

/// Returns the configuration in effect after reloading `new` over `old`, and the changed keys.
pub fn change(old: &Config, mut new: Config) -> (Config, Change) {
    let mut keys = Keys::new();
    if old.tags.site() != new.tags.site() {
        keys.push(("site", Effect::RestartSurus));
        new.tags.set_site(old.tags.site());
    }
    compare!(keys, Config, old, new,
        path "" Unseen,
        scope "scope" RestartSurus,
        namespace "namespace" RestartSurus,
        name "name" RestartSurus,
        log "log" Inside,
        restapi "restapi" Inside,
        ctl "ctl" Inside,
        raft "raft" Inside,
        bootstrap "bootstrap" AtCreation,
        postgresql "postgresql" Inside,
        pgbouncer "pgbouncer" Now,
        tags "tags" Now,
        watchdog "watchdog" Inside,
        refuses_commands "security.remote_commands" RestartSurus,
        warnings "" Unseen,
    );
    log(&mut keys, &old.log, &new.log);
    restapi(&mut keys, &old.restapi, &mut new.restapi);
    ctl(&mut keys, &old.ctl, &new.ctl);
    raft(&mut keys, &old.raft, &mut new.raft);
    match (&old.postgresql, &mut new.postgresql) {
        (Some(old), Some(new)) => {
            postgresql(&mut keys, old, new);
            refuse_recovery_target(&mut keys, &old.settings, &mut new.settings);
            settings(&mut keys, &old.settings, &new.settings);
        }
        (None, None) => {}
        _ => {
            keys.push(("postgresql", Effect::RestartSurus));
            new.postgresql = old.postgresql.clone();
        }
    }
    watchdog(&mut keys, &old.watchdog, &new.watchdog);
    keys.dedup();
    (new, Change(keys))
}

fn log(keys: &mut Keys, old: &Log, new: &Log) {
    compare!(keys, Log, old, new,
        level "log.level" Now,
        kind "log.type" Now,
        dir "log.dir" Now,
        file_size_bytes "log.file_size" Now,
        file_num "log.file_num" Now,
        mode "log.mode" Now,
        format "log.format" Now,
        json "log.format" Now,
        static_fields "log.static_fields" Now,
        dateformat "log.dateformat" Now,
    );
}

fn restapi(keys: &mut Keys, old: &RestApi, new: &mut RestApi) {
    compare!(keys, RestApi, old, new,
        listen "restapi.listen" Now,
        connect_address "restapi.connect_address" Now,
        tls "restapi (TLS)" Now,
        plain_changes "restapi.plain" Now,
        authentication "restapi.authentication" Now,
        users "restapi.users" Now,
        http_extra_headers "restapi.http_extra_headers" Now,
        allowlist "restapi.allowlist" Now,
        allowlist_include_members "restapi.allowlist_include_members" Now,
        server_tokens "restapi.server_tokens" Now,
    );
}

fn ctl(keys: &mut Keys, old: &Ctl, new: &Ctl) {
    compare!(keys, Ctl, old, new,
        authentication "ctl.authentication" Now,
        tls "ctl.certfile" Now,
    );
}

fn raft(keys: &mut Keys, old: &Raft, new: &mut Raft) {
    compare!(keys, Raft, old, new,
        data_dir "raft.data_dir" RestartSurus,
        self_addr "raft.self_addr" RestartSurus,
        bind_addr "raft.bind_addr" RestartSurus,
        partner_addrs "raft.partner_addrs" RestartSurus,
        password "raft.password" Inside,
        password_previous "raft.password_previous" Inside,
        token "raft.token" Now,
        token_file "raft.token_file" Now,
        voters_max "raft.voters_max" RestartSurus,
        insecure "raft.insecure" RestartSurus,
        tls "raft.tls" Now,
    );
    raft_passwords(keys, old, new);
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
    compare!(keys, Postgresql, old, new,
        listen_addresses "postgresql.listen" RestartPostgresql,
        port "postgresql.listen" RestartPostgresql,
        connect_address "postgresql.connect_address" Now,
        proxy_address "postgresql.proxy_address" Now,
        data_dir "postgresql.data_dir" RestartSurus,
        bin_dir "postgresql.bin_dir" RestartSurus,
        bin_names "postgresql.bin_name" RestartSurus,
        config_dir "postgresql.config_dir" RestartSurus,
        config_base_name "postgresql.config_base_name" RestartSurus,
        database "postgresql.database" Now,
        pgpass "postgresql.pgpass" Now,
        superuser "postgresql.authentication.superuser" Now,
        replication "postgresql.authentication.replication" Now,
        rewind "postgresql.authentication.rewind" Now,
        settings "postgresql" Inside,
        use_unix_socket "postgresql.use_unix_socket" Now,
        custom_conf "postgresql.custom_conf" Now,
        basebackup "postgresql.basebackup" Now,
        rewind_options "postgresql.rewind" Now,
        create_replica_methods "postgresql.create_replica_methods" Now,
        spare_methods "postgresql (replica methods)" Now,
    );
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

fn settings(keys: &mut Keys, old: &PostgresSettings, new: &PostgresSettings) {
    compare!(keys, PostgresSettings, old, new,
        parameters "postgresql.parameters" Now,
        pg_hba "postgresql.pg_hba" Now,
        pg_ident "postgresql.pg_ident" Now,
        for_primary "postgresql (settings of a primary)" Now,
        for_replica "postgresql (settings of a replica)" Now,
        for_standby_leader "postgresql (settings of a standby leader)" Now,
        recovery_conf "postgresql.recovery_conf" Now,
        use_pg_rewind "postgresql.use_pg_rewind" Now,
        use_slots "postgresql.use_slots" Now,
        remove_data_directory_on_rewind_failure
            "postgresql.remove_data_directory_on_rewind_failure" Now,
        remove_data_directory_on_diverged_timelines
            "postgresql.remove_data_directory_on_diverged_timelines" Now,
        callbacks "postgresql.callbacks" Now,
        callbacks_wait "postgresql.callbacks_mode" Now,
        pre_promote "postgresql.pre_promote" Now,
        before_stop "postgresql.before_stop" Now,
        pg_ctl_timeout "postgresql.pg_ctl_timeout" Now,
    );
}

fn watchdog(keys: &mut Keys, old: &Watchdog, new: &Watchdog) {
    compare!(keys, Watchdog, old, new,
        mode "watchdog.mode" Now,
        driver "watchdog.driver" Now,
        device "watchdog.device" Now,
        safety_margin_s "watchdog.safety_margin" Now,
    );
}

#[cfg(test)]
mod tests;

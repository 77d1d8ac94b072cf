//! Defines [`NodeConfig`], the complete configuration of a node.
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use serde::Serialize;
use serde_json::Value;

use super::Config;
use super::parse::diagnostics::Report;
use super::parse::reader::Section;
use super::parse::tree::Node;
use super::section::restore;
use super::section::restore_keys::{Carried, RestoreKeys};

/// Long enough for the full backup of a large database.
const CUTOVER_TASK_TIMEOUT_S: u64 = 12 * 3600;

/// A node's file: the released [`Config`], to which it dereferences, and the keys that `Config`
/// cannot get as fields. Each field needs a row in `keys.rs`.
///
/// Only the added keys are serialized. A dump shows them, so a password must be a `Secret`.
#[derive(Clone, Debug, Serialize)]
pub struct NodeConfig {
    #[serde(skip)]
    pub released: Arc<Config>,
    /// `restore.method`: the name of the method that restores a backup.
    pub restore_method: Option<String>,
    /// `restore.args`: additional arguments of that method, with placeholders.
    pub restore_args: Option<String>,
    /// `restore.check`: the command that checks the restored server.
    pub restore_check: Option<String>,
    /// `postgresql.callbacks.on_cutover` of this file. See [`restore::on_cutover`].
    pub on_cutover: Option<String>,
    /// `postgresql.cutover_task_timeout`: the time limit of `on_cutover`, and of collecting
    /// statistics after a major upgrade.
    pub cutover_task_timeout_s: u64,
    /// `raft.require_all_partners`: whether a new cluster forms only while every partner responds.
    pub requires_all_partners: bool,
    /// `raft.dynamic_address`: whether the other members may dial this node at the address from
    /// which it connects.
    pub has_dynamic_address: bool,
}

impl NodeConfig {
    /// Reads the added keys from the top level of a file.
    pub(super) fn read(released: Arc<Config>, top: &Section) -> NodeConfig {
        // A witness ignores the section.
        let restore = released.postgresql.as_ref().map(|_| top.child("restore"));
        let restore = restore.as_ref();
        NodeConfig {
            restore_method: restore.and_then(restore::read_method),
            restore_args: restore.and_then(restore::read_args),
            restore_check: restore.and_then(|section| section.filled_text("check")),
            on_cutover: top.child("postgresql").child("callbacks").filled_text("on_cutover"),
            cutover_task_timeout_s: top
                .child("postgresql")
                .integer("cutover_task_timeout", Some("s"), 1)
                .map_or(CUTOVER_TASK_TIMEOUT_S, i64::unsigned_abs),
            requires_all_partners: top.child("raft").flag("require_all_partners").unwrap_or(false),
            has_dynamic_address: top.child("raft").flag("dynamic_address").unwrap_or(false),
            released,
        }
    }

    /// Returns `released` with the defaults of all added keys.
    pub fn with_defaults(released: Arc<Config>) -> NodeConfig {
        let empty = Node::from_value(&Value::Null, &Arc::from("defaults"));
        NodeConfig::read(released, &Section::top(&empty, &Report::default()))
    }

    /// Returns the released keys. [`NodeConfig::with_released`] can recover the restore keys.
    pub fn into_released(self) -> Config {
        let keys = RestoreKeys {
            method: self.restore_method,
            args: self.restore_args,
            check: self.restore_check,
            on_cutover: self.on_cutover,
        };
        let is_set = [&keys.method, &keys.args, &keys.check, &keys.on_cutover].map(Option::is_some);
        let mut config = Arc::unwrap_or_clone(self.released);
        config.log.format.restore_keys = Carried(is_set.contains(&true).then(|| Arc::new(keys)));
        config
    }

    /// Replaces the released keys, and the keys of a restore if `released` carries them.
    pub fn with_released(mut self, released: Arc<Config>) -> NodeConfig {
        if let Some(keys) = &released.log.format.restore_keys.0 {
            (self.restore_method, self.restore_args) = (keys.method.clone(), keys.args.clone());
            (self.restore_check, self.on_cutover) = (keys.check.clone(), keys.on_cutover.clone());
        }
        NodeConfig { released, ..self }
    }
}

impl Deref for NodeConfig {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.released
    }
}

impl DerefMut for NodeConfig {
    fn deref_mut(&mut self) -> &mut Config {
        Arc::make_mut(&mut self.released)
    }
}

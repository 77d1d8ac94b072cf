//! Reports the keys of `bootstrap` that have no effect in a standby cluster, whose first node
//! copies the remote cluster with a replica method and never accepts writes.
use crate::config::Dynamic;
use crate::config::parse::reader::Section;

const COPIED: &str = "the data is copied from the remote cluster; use \
    standby_cluster.create_replica_methods to choose how";
const READ_ONLY: &str = "the cluster is read-only; make such changes on the remote primary";
const NO_METHOD: &str = "no bootstrap method runs";

/// The keys, each with the reason why it has no effect.
const IGNORED: [(&str, &str); 9] = [
    ("initdb", COPIED),
    ("method", COPIED),
    ("methods", COPIED),
    ("method_timeout", NO_METHOD),
    ("recovery_timeout", NO_METHOD),
    (
        "pg_hba",
        "the copy keeps the remote's pg_hba.conf, if it has one; move the rules to \
         postgresql.pg_hba",
    ),
    ("post_bootstrap", READ_ONLY),
    ("post_init", READ_ONLY),
    ("post_bootstrap_timeout", READ_ONLY),
];

/// Warns about each such key if `section` creates a standby cluster.
pub(super) fn warn_about_ignored_keys(section: &Section) {
    let dcs = section.get("dcs").map(|node| node.value());
    if Dynamic::from_value(dcs.as_ref()).standby_cluster.is_none() {
        return;
    }
    for (key, reason) in IGNORED.into_iter().filter(|(key, _)| section.get(key).is_some()) {
        section.warn(key, format!("has no effect in a standby cluster: {reason}"));
    }
}

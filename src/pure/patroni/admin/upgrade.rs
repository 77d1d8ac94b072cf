//! Reports the feature level of a cluster and finalizes upgrades (CON-22). The feature level is the
//! earliest version that can read the cluster state. After finalization, no member can be
//! downgraded to the previous version.
use serde_json::{Value, json};

use crate::patroni::Answer;
use crate::patroni::snapshot::Snapshot;

/// The response for a finalized upgrade.
pub const FINAL: &str = "the upgrade is final: no member can go back to an earlier version";

/// Returns the version information in `/members`.
pub fn body(snapshot: &Snapshot) -> Value {
    let cluster = &snapshot.view.cluster;
    let why = cluster.check_keys_supported().err();
    json!({
        "feature_level": cluster.feature_level(),
        "final": cluster.has_keys(),
        "sentence": match (cluster.has_keys(), why) {
            (true, _) => FINAL.to_owned(),
            (false, Some(why)) => format!("the upgrade is not finished: {why}"),
            (false, None) => String::from(
                "every member is upgraded, and a downgrade is still possible; the upgrade is \
                 finalized automatically after ten minutes, or by `surus ctl upgrade finalize`",
            ),
        },
    })
}

/// Checks that the upgrade can be finalized now.
///
/// # Errors
/// Returns a response with the reason, or with status 200 if the upgrade is already final.
pub fn check_can_finalize(snapshot: &Snapshot) -> Result<(), Answer> {
    let cluster = &snapshot.view.cluster;
    if cluster.has_keys() {
        return Err(Answer::new(200, FINAL));
    }
    if !snapshot.fresh() {
        return Err(Answer::new(503, "no quorum: a majority of the voters is unreachable"));
    }
    cluster.check_keys_supported().map_err(|why| Answer::new(409, why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::Member;
    use crate::config::{Dynamic, load};
    use crate::view::{LocalView, View};

    /// Returns the status text and code of a finalize request for members that run `versions`.
    fn status_and_code(versions: [&str; 2], key: Option<NodeKey>) -> (String, u16) {
        let mut view = View { now: 9_000, own_id: 1, ..View::default() };
        view.raft.quorum_at = 9_000;
        for (id, version) in (1..).zip(versions) {
            let (name, version) = (format!("n{id}"), version.to_owned());
            view.cluster.members.insert(id, Member { name, version, key, ..Member::default() });
        }
        let (local, dynamic) = (LocalView::default(), Dynamic::default());
        let text = "scope: s\nname: n1\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                    restapi: {listen: 127.0.0.1:8008}\n";
        let config = load("surus.yml".as_ref(), text, &Default::default())
            .expect("the configuration is valid");
        let (view, local, dynamic, config) = (&view, &local, &dynamic, &config);
        let snapshot = Snapshot { view, local, dynamic, config, now: 9_000 };
        let body = body(&snapshot);
        let code = check_can_finalize(&snapshot).map_or_else(|answer| answer.code, |()| 0);
        (format!("{} {}", body["feature_level"], body["sentence"]), code)
    }

    /// Spec: CON-22.
    #[test]
    fn upgrade_can_be_finalized_once_all_members_are_upgraded() {
        let (message, code) = status_and_code(["0.2.0", "0.1.0"], None);
        assert!(
            message.starts_with("\"0.1.0\"") && message.contains("n2 runs surus 0.1.0"),
            "{message}"
        );
        assert_eq!(code, 409);
        let (message, code) = status_and_code(["0.2.0", "0.2.0"], None);
        assert!(message.contains("`surus ctl upgrade finalize`"), "{message}");
        assert_eq!(code, 0);
        let (message, code) = status_and_code(["0.2.0", "0.2.0"], Some(NodeKey([7; 32])));
        assert!(message.starts_with("\"0.2.0\"") && message.contains("final"), "{message}");
        assert_eq!(code, 200);
    }
}

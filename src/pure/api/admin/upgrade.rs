//! Reports the feature level of a cluster, which is the earliest version that can read its state
//! (CON-22). An upgrade from Surus 0.1.0 is final once a member has registered its key.
use serde_json::{Value, json};

use crate::api::Answer;
use crate::api::snapshot::Snapshot;

/// The response for a finalized upgrade.
pub const FINAL: &str = "the upgrade is final: no member can go back to an earlier version";
const PENDING: &str = "the upgrade becomes final when the first member has registered its key";

/// Returns the version information in `/members`.
pub fn body(snapshot: &Snapshot) -> Value {
    let cluster = &snapshot.view.cluster;
    json!({
        "feature_level": cluster.feature_level(),
        "final": cluster.has_keys(),
        "sentence": if cluster.has_keys() { FINAL } else { PENDING },
    })
}

/// Checks that the upgrade can become final now.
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
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::cluster::state::Member;
    use crate::config::{Dynamic, load};
    use crate::view::{LocalView, View};

    /// Returns the status text and code of a finalize request for members with this key.
    fn status_and_code(key: Option<NodeKey>) -> (String, u16) {
        let mut view = View { now: 9_000, own_id: 1, ..View::default() };
        view.raft.quorum_at = 9_000;
        for id in 1..=2 {
            let name = format!("n{id}");
            view.cluster.members.insert(id, Member { name, key, ..Member::default() });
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
    fn upgrade_is_final_once_a_key_is_registered() {
        assert_eq!(status_and_code(None), (format!(r#""0.1.0" "{PENDING}""#), 0));
        let key = Some(NodeKey([7; 32]));
        assert_eq!(status_and_code(key), (format!(r#""0.2.0" "{FINAL}""#), 200));
    }
}

//! Rotates this node's key once it is old enough (SEC-15), if the cluster enables rotation.
//!
//! A state file next to the Raft log records since when the key has been in use. If an operator
//! changes the key, its age restarts from zero.
//!
//! The date is deliberately not taken from the Raft log. A wrong clock only rotates a key early or
//! late, which is harmless.
use std::io;
use std::path::Path;

use tokio::sync::oneshot;

use crate::consensus::key_rotation::Rekey;
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::os::{clock, private_file};
use crate::state_files::KEY_SINCE;
use surus_pure::problem::{Problem, ResultExt};

/// Minimum key age for rotation, in seconds. Each node authenticates with only its last few keys,
/// so a member that was away for longer than those lasted could not communicate with any other. It
/// is also easy to write `365` instead of `365d`.
const AFTER_S_MIN: u64 = 86_400;
/// Interval between the key rotations of two members, in seconds.
const STAGGER_S: u64 = 3_600;

/// Generates a new key if rotation is due, and returns true if it did.
///
/// # Errors
/// Returns an error if the state file is unusable or the key cannot be changed now. The caller
/// retries later.
pub async fn renew(context: &NodeContext) -> Result<bool, Problem> {
    let (view, after_s) = (context.view(), context.dynamic().rekey_after_ms / 1000);
    let members = &view.cluster.members;
    let own = members.get(&view.own_id).and_then(|own| own.key);
    let Some(key) = own.filter(|_| after_s > 0) else { return Ok(false) };
    let place = members.keys().take_while(|id| **id != view.own_id).count() as u64;
    let (state_file, now_s) = (context.config().raft.data_dir.join(KEY_SINCE), clock::epoch_s());
    let shown = state_file.display().to_string();
    let since_s = blocking(move || in_use_since(&state_file, &key.to_string(), now_s))
        .await?
        .context(shown)?;
    if !is_due(now_s.saturating_sub(since_s), after_s, place) {
        return Ok(false);
    }
    let (reply, generated) = oneshot::channel();
    context.consensus.do_send(Rekey(reply));
    let key = generated.await.context("could not generate a new key")??;
    tracing::info!("rotated the node key as configured by rekey_after; the new key is {key}");
    Ok(true)
}

/// Returns true if rotation is due. Members rotate one after another; `place` is this member's
/// position in that order.
fn is_due(age_s: u64, after_s: u64, place: u64) -> bool {
    age_s >= after_s.max(AFTER_S_MIN) + STAGGER_S * place
}

/// Returns the time since which `key` has been in use. If the state file does not contain the key,
/// records and returns the current time.
fn in_use_since(state_file: &Path, key: &str, now_s: u64) -> io::Result<u64> {
    let text = private_file::read(state_file)?.unwrap_or_default();
    let recorded = text.trim().split_once(' ').filter(|(known, _)| *known == key);
    if let Some(since_s) = recorded.and_then(|(_, since_s)| since_s.parse().ok()) {
        return Ok(since_s);
    }
    private_file::write_durably(state_file, &format!("{key} {now_s}\n"))?;
    Ok(now_s)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::membership::node_key::NodeKey;
    use surus_pure::cluster::state::Member;

    /// Spec: SEC-15.
    #[test]
    fn key_age_starts_when_key_is_first_observed() {
        let place = tempfile::tempdir().expect("a directory");
        let state_file = place.path().join(KEY_SINCE);
        let seen = |key: &str, now_s: u64| {
            in_use_since(&state_file, key, now_s).expect("the state file is writable")
        };
        assert_eq!([seen("ab", 5), seen("ab", 9), seen("cd", 11), seen("cd", 12)], [5, 5, 11, 11]);
        std::fs::write(&state_file, "cd soon").expect("written");
        assert_eq!(seen("cd", 20), 20, "the state file was corrupt");
    }

    #[test]
    fn key_age_of_0_5_0_is_read() {
        let place = tempfile::tempdir().expect("a directory");
        let state_file = place.path().join(KEY_SINCE);
        let sample = crate::testing::golden("0.5.0/markers").join(KEY_SINCE);
        let text = std::fs::read_to_string(sample).expect("the sample exists");
        private_file::write(&state_file, &text).expect("written");
        assert_eq!(in_use_since(&state_file, &text[..64], 0).ok(), Some(1_798_595_430));
    }

    /// Two simultaneous rotations would disconnect a member that was away at the time from both
    /// nodes.
    /// Spec: SEC-15.
    #[test]
    fn members_rotate_keys_one_after_another() {
        let year_s = 365 * 86_400;
        let due = |place: u64| (0..).step_by(900).find(|more| is_due(year_s + more, year_s, place));
        assert_eq!([due(0), due(1), due(2)], [Some(0), Some(3_600), Some(7_200)]);
        assert!(!is_due(86_399, 365, 0) && is_due(86_400, 365, 0), "the operator meant days");
    }

    /// A snapshot saved before the rotation would no longer be trusted.
    /// Spec: SEC-15.
    #[actix::test]
    async fn key_is_not_rotated_unless_configured() {
        let node = FakeNode::new("");
        let key = Some(NodeKey([7; 32]));
        node.update_view(|view| {
            drop(view.cluster.members.insert(1, Member { key, ..Member::default() }))
        });
        assert_eq!(renew(&node.context).await, Ok(false));
        assert!(!node.dir.path().join("state").join(KEY_SINCE).exists());
    }

    /// Otherwise every check would generate a new key, and a member that was away for a minute
    /// could not communicate with any other. Rule SEC-15.
    #[actix::test]
    async fn key_is_rotated_only_when_old() {
        let node = FakeNode::new("");
        node.configure(&serde_json::json!({"rekey_after": 30 * 86_400}));
        let key = Some(NodeKey([7; 32]));
        node.update_view(|view| {
            drop(view.cluster.members.insert(1, Member { key, ..Member::default() }))
        });
        let place = node.dir.path().join("state");
        std::fs::create_dir_all(&place).expect("mkdir");
        assert_eq!(renew(&node.context).await, Ok(false), "the key was first observed just now");
        let recorded =
            std::fs::read_to_string(place.join(KEY_SINCE)).expect("the state file exists");
        let (key, _) = recorded.split_once(' ').expect("the state file contains a time");
        std::fs::write(place.join(KEY_SINCE), format!("{key} 1\n")).expect("written");
        renew(&node.context).await.expect_err("no consensus is running to generate a new key");
    }
}

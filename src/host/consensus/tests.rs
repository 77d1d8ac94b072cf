use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{self, Wake, Waker};

use super::peer_tests::node;
use super::*;

/// Entries after a local snapshot may have been acknowledged and may exist in no other log. Entries
/// that remain next to a leader's snapshot belong to a different history.
#[test]
fn only_leader_snapshot_replaces_raft_log() {
    let compacts = |number, compact_to| {
        let snapshot = Some(vec![1]);
        let write = group::LogWrite { number, snapshot, compact_to, ..Default::default() };
        to_store(write).compact_to
    };
    assert_eq!(compacts(7, None), Some(u64::MAX));
    assert_eq!(compacts(0, Some(41)), Some(40), "41 is the first retained index");
    let plain = group::LogWrite { number: 7, ..Default::default() };
    assert_eq!(to_store(plain).compact_to, None);
}

/// A waker that records whether the view had changed when it was woken.
struct ViewProbe(watch::Receiver<Arc<View>>, AtomicBool);

impl Wake for ViewProbe {
    fn wake(self: Arc<Self>) {
        self.1.store(self.0.has_changed().expect("the view sender is alive"), SeqCst);
    }
}

/// Otherwise a client that reads right after its change would see the previous state. `resume
/// --leader-is-down` would then be rejected, because no pause would appear to be waiting for a
/// leader.
#[tokio::test]
async fn outcome_is_sent_after_view_is_published() {
    let mut node = node().await;
    let (reply, mut answer) = oneshot::channel();
    let ticket = node.ticket(reply);
    let probe = Arc::new(ViewProbe(node.view.subscribe(), AtomicBool::new(false)));
    let waker = Waker::from(probe.clone());
    let polled = Future::poll(Pin::new(&mut answer), &mut task::Context::from_waker(&waker));
    assert!(polled.is_pending());
    let outcome = Ok(Outcome::Done);
    node.execute_outputs(vec![Output::Receipt { ticket, outcome }, Output::Changed]);
    assert!(probe.1.load(SeqCst));
}

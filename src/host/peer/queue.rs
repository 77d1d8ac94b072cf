//! A bounded queue of frames for one address. The caller learns when a frame is refused.
//!
//! Raft retransmits lost messages, and newer gossip supersedes older gossip. A full queue therefore
//! drops the oldest gossip first, and refuses the new frame if it contains no gossip.
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::peer::frame::{FRAME_BYTES_MAX, Frame};

pub const FRAMES_MAX: usize = 1024;
/// Maximum number of queued bytes per address: four frames of the maximum size.
pub const BYTES_MAX: usize = 4 * FRAME_BYTES_MAX;

#[derive(Default)]
pub struct Queue {
    inner: Mutex<Inner>,
    filled: Notify,
    pushed: Notify,
}

#[derive(Default)]
struct Inner {
    /// The peer's Raft ID while a connection is open.
    open_to: Option<u64>,
    bytes: usize,
    frames: VecDeque<Frame>,
}

impl Inner {
    fn has_capacity(&self, bytes: usize) -> bool {
        self.frames.len() < FRAMES_MAX && self.bytes + bytes <= BYTES_MAX
    }

    fn drop_oldest_gossip(&mut self) -> bool {
        let Some(at) = self.frames.iter().position(|frame| !matches!(frame, Frame::Raft(_))) else {
            return false;
        };
        self.bytes -= self.frames.remove(at).map_or(0, |frame| frame.len());
        true
    }
}

impl Queue {
    /// Queues a frame. Returns `false` if the frame is too large, there is no connection, or the
    /// queue is full of Raft messages.
    pub fn push(&self, frame: Frame) -> bool {
        let mut inner = self.lock();
        if inner.open_to.is_none() || frame.len() > FRAME_BYTES_MAX {
            return false;
        }
        while !inner.has_capacity(frame.len()) {
            if !inner.drop_oldest_gossip() {
                return false;
            }
        }
        inner.bytes += frame.len();
        inner.frames.push_back(frame);
        drop(inner);
        self.filled.notify_one();
        self.pushed.notify_one();
        true
    }

    /// Waits until a frame has been queued since the last call. The frame stays in the queue.
    pub async fn pushed(&self) {
        self.pushed.notified().await;
    }

    /// Drops the queued frames and opens the queue for this Raft ID, or closes it (`None`).
    pub fn set_open(&self, open_to: Option<u64>) {
        let mut inner = self.lock();
        *inner = Inner { open_to, ..Inner::default() };
    }

    /// Returns the peer's Raft ID while a connection is open.
    pub fn open_to(&self) -> Option<u64> {
        self.lock().open_to
    }

    /// Waits for the next frame. This method is cancellation safe.
    pub async fn next(&self) -> Frame {
        loop {
            if let Some(frame) = self.try_next() {
                return frame;
            }
            self.filled.notified().await;
        }
    }

    /// Returns the next frame if one is queued.
    pub fn try_next(&self) -> Option<Frame> {
        let mut inner = self.lock();
        let frame = inner.frames.pop_front()?;
        inner.bytes -= frame.len();
        Some(frame)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A connection that panics is closed, which resets its queue.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raft(n: u8) -> Frame {
        Frame::Raft(vec![n])
    }

    fn open() -> Queue {
        let queue = Queue::default();
        queue.set_open(Some(2));
        queue
    }

    #[test]
    fn full_queue_drops_old_gossip_then_new_raft() {
        let queue = open();
        assert!(queue.push(Frame::Peer(vec![1])));
        assert!(queue.push(Frame::Peer(vec![2])));
        for _ in 2..FRAMES_MAX {
            assert!(queue.push(raft(0)));
        }
        assert!(queue.push(raft(1)));
        assert_eq!(queue.try_next(), Some(Frame::Peer(vec![2])));
        assert!(queue.push(raft(2)));
        assert!(!queue.push(raft(3)));
        assert!(!queue.push(Frame::Peer(vec![4])));
    }

    #[test]
    fn bytes_are_bounded_too() {
        let queue = open();
        let large = Frame::Raft(vec![0; FRAME_BYTES_MAX - 1]);
        assert!((0..4).all(|_| queue.push(large.clone())));
        assert!(!queue.push(raft(0)));
        assert!(queue.try_next().is_some());
        assert!(queue.push(raft(0)));
        assert!(!open().push(Frame::Raft(vec![0; FRAME_BYTES_MAX])));
    }

    #[test]
    fn closed_queue_holds_no_frames() {
        let queue = open();
        queue.push(raft(1));
        queue.set_open(None);
        assert!(!queue.push(raft(2)));
        queue.set_open(Some(2));
        assert_eq!(queue.try_next(), None);
    }

    #[test]
    fn dropped_and_sent_frames_free_capacity() {
        let queue = open();
        let large = |kind: fn(Vec<u8>) -> Frame| kind(vec![0; FRAME_BYTES_MAX - 1]);
        assert!((0..4).all(|_| queue.push(large(Frame::Peer))));
        assert!((0..4).all(|_| queue.push(large(Frame::Raft))), "Raft frames replace gossip");
        assert!(!queue.push(raft(0)));
        assert!(queue.try_next().is_some() && queue.push(large(Frame::Raft)));
        assert!(!queue.push(raft(0)));
    }
}

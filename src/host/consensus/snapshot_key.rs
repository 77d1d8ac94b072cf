//! The key of a saved snapshot (CON-14): drawn for the file, and signed by this node, so that members of this cluster
//! believe a later one that begins with it.
use actix::prelude::*;
use tokio::sync::oneshot;

use super::Consensus;
use crate::peer::OwnKeys;
use surus_pure::consensus::recovery::snapshot_file::SnapshotKey;

/// Draws a key for a snapshot. Without an answer there is none.
#[derive(Message)]
#[rtype(result = "()")]
pub struct DrawSnapshotKey(pub oneshot::Sender<SnapshotKey>);

impl Handler<DrawSnapshotKey> for Consensus {
    type Result = ();
    fn handle(&mut self, DrawSnapshotKey(reply): DrawSnapshotKey, _: &mut Self::Context) {
        let cluster_id = self.core.founding_record().cluster_id.as_deref().unwrap_or_default();
        match OwnKeys::new(&self.keyring.keys).and_then(|own| own.draw_snapshot_key(cluster_id)) {
            Ok(key) => drop(reply.send(key)),
            Err(why) => tracing::warn!(%why, "the snapshot of the cluster's state has no key"),
        }
    }
}

//! Generates the key of a saved snapshot (CON-14). Each file gets a new key, which this node signs
//! so that the members of this cluster trust a later cluster that is started from the snapshot.
use actix::prelude::*;
use tokio::sync::oneshot;

use super::Consensus;
use crate::peer::OwnKeys;
use surus_pure::consensus::recovery::snapshot_file::SnapshotKey;

/// Requests a key for a snapshot. No reply is sent if the key cannot be generated.
#[derive(Message)]
#[rtype(result = "()")]
pub struct GenerateSnapshotKey(pub oneshot::Sender<SnapshotKey>);

impl Handler<GenerateSnapshotKey> for Consensus {
    type Result = ();
    fn handle(&mut self, GenerateSnapshotKey(reply): GenerateSnapshotKey, _: &mut Self::Context) {
        let cluster_id = self.core.founding_record().cluster_id.as_deref().unwrap_or_default();
        match OwnKeys::new(&self.keyring.keys).and_then(|own| own.generate_snapshot_key(cluster_id))
        {
            Ok(key) => drop(reply.send(key)),
            Err(why) => tracing::warn!("could not generate a key for the cluster snapshot: {why}"),
        }
    }
}

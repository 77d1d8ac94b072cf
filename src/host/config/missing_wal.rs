//! Compares a node's WAL with the primary's position that the node has saved, without its daemon.
use super::settings::with_scratch_server;
use crate::postgres::Server;
use crate::storage::saved_bounds;
use surus_pure::config::Config;
use surus_pure::problem::Problem;

/// Describes the WAL that this node is known to lack, or the reason why that is unknown.
/// `cluster_id` identifies the node's Raft cluster.
pub fn missing_wal(config: &Config, cluster_id: Option<&str>) -> Option<String> {
    let own = config.postgresql.as_ref()?;
    let bounds = match saved_bounds::read(&config.raft.data_dir) {
        Ok(bounds) => bounds,
        Err(problem) => return Some(problem.to_string()),
    };
    let saved = bounds.position.filter(|_| cluster_id == Some(&bounds.cluster_id))?;
    let end = with_scratch_server(own, async |server: &Server| -> Result<_, Problem> {
        if server.control_summary().await?.system_identifier != saved.system_identifier {
            return Err("the data directory belongs to another cluster".into());
        }
        server.stored_position().await
    });
    saved.describe_loss(end)
}

//! Saves the dynamic configuration to Patroni's file in the data directory, so that a migration
//! back to Patroni finds the current values. Surus reads the file only for an adoption.
use crate::node::NodeContext;
use crate::os::fs::raw_text;
use surus_pure::config::dynamic::for_patroni::for_patroni;
use surus_pure::problem::Problem;

pub use surus_pure::adoption::CACHE;

/// Writes the replicated configuration if the data directory contains a cluster. Returns false if
/// another change of the directory is in progress, which might miss the file when it sets the modes.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub async fn write_patroni_cache(context: &NodeContext) -> Result<bool, Problem> {
    let Some(config) = context.view().cluster.config.clone() else { return Ok(true) };
    let server = context.server()?;
    let held = server.held.clone();
    if held.is_changing() {
        return Ok(false);
    }
    let write = move || {
        if !server.files().exists(&server.data_dir.join("PG_VERSION"))? {
            return Ok(());
        }
        // Patroni reads only UTF-8, and an adopted setting may have another encoding.
        let bytes = raw_text::encode(&for_patroni(&config).to_string());
        server.files().write_secret(&server.data_dir.join(CACHE), &String::from_utf8_lossy(&bytes))
    };
    held.changing(write).await?.map(|()| true)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;

    /// An empty data directory must stay empty, because a base backup will be written into it.
    #[actix::test]
    async fn patroni_cache_is_written_only_if_data_exists() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let cached = || std::fs::read_to_string(server.data_dir.join(CACHE)).ok();
        node.update_view(|view| view.cluster.config = Some(json!({"ttl": 30})));
        write_patroni_cache(&node.context).await.expect("nothing to do");
        assert_eq!(cached(), None);
        std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
        write_patroni_cache(&node.context).await.expect("the file is written");
        assert_eq!(cached().as_deref(), Some("{\"ttl\":30}"));
    }

    #[actix::test]
    async fn patroni_cache_is_not_written_during_another_change_of_the_data() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        node.update_view(|view| view.cluster.config = Some(json!({"ttl": 30})));
        std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
        let (end, ended) = std::sync::mpsc::channel();
        let save = async {
            let is_saved = write_patroni_cache(&node.context).await.expect("no error");
            end.send(()).expect("the change waits");
            is_saved
        };
        let (_, is_saved) = tokio::join!(server.held.changing(move || ended.recv()), save);
        assert!(!is_saved && !server.data_dir.join(CACHE).exists());
        assert!(write_patroni_cache(&node.context).await.expect("the file is written"));
    }
}

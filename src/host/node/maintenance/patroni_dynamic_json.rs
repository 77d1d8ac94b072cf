//! The dynamic configuration in a file beside the data, where Patroni keeps its own copy: whoever goes back
//! to Patroni finds the present values. Surus itself never takes anything over from it.
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use surus_pure::problem::Problem;

/// Name of the file in the data directory.
pub const CACHE: &str = "patroni.dynamic.json";

/// Writes the configuration of the log, where there is data.
///
/// # Errors
/// The file cannot be written.
pub async fn keep(context: &NodeContext) -> Result<(), Problem> {
    let Some(config) = context.view().cluster.config.clone() else { return Ok(()) };
    let server = context.server()?;
    blocking(move || {
        if !server.files().is_there(&server.data_dir.join("PG_VERSION"))? {
            return Ok(());
        }
        server.files().write_private(&server.data_dir.join(CACHE), &config.to_string())
    })
    .await?
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::MadeUp;

    /// An empty directory has to stay one: a copy is made there.
    #[actix::test]
    async fn the_copy_for_patroni_lies_beside_data_alone() {
        let node = MadeUp::new("");
        let server = node.context.server().expect("it has one");
        let kept = || std::fs::read_to_string(server.data_dir.join(CACHE)).ok();
        node.see(|view| view.cluster.config = Some(json!({"ttl": 30})));
        keep(&node.context).await.expect("nothing to do");
        assert_eq!(kept(), None);
        std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
        keep(&node.context).await.expect("it is written");
        assert_eq!(kept().as_deref(), Some("{\"ttl\":30}"));
    }
}

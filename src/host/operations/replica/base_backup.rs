//! Runs the built-in method `basebackup` with the options that Surus adds to the operator's.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::provision::run_method::basebackup;
use crate::postgres::Server;
use crate::postgres::process::command::option_name;
use crate::postgres::provision::basebackup::Remote;
use surus_pure::config::{CommandOption, Postgresql};
use surus_pure::flow::replica_build::BASEBACKUP;
use surus_pure::operation::Source;
use surus_pure::postgres::slot::slot_name;
use surus_pure::postgres::version::Feature;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// The compression for a distant source, best first, as the library's name and the option.
const COMPRESSIONS: [(&str, &str); 2] =
    [("zstd", "--compress=server-zstd:1"), ("lz4", "--compress=server-lz4")];
const NO_COMPRESSION: &str = "--compress=none";
const NO_CLEAN: &str = "no-clean";
const NO_SLOT: &str = "--no-slot";

/// Returns the operator's options. `compress: none` only turns off the default compression.
pub(super) fn configured_options(own: &Postgresql) -> Vec<String> {
    let mut options = CommandOption::arguments(&own.basebackup);
    options.retain(|option| option != NO_COMPRESSION);
    options
}

/// Takes a base backup. After a failure, its files remain only if a delta copy can finish them.
pub(super) async fn take(
    context: &Rc<NodeContext>,
    server: &Server,
    source: &Source,
    remote: &Remote,
) -> Result<(), Problem> {
    let own = context.postgresql()?;
    let mut options = configured_options(&own);
    let cleans_up = !options.iter().any(|option| option_name(option) == NO_CLEAN)
        && server.options_of("pg_basebackup").await?.contains(NO_CLEAN);
    options.extend(cleans_up.then(|| format!("--{NO_CLEAN}")));
    let compresses = !own.basebackup.iter().any(|option| option.name == "compress")
        && is_distant(context, source)
        && server.version().await?.has(Feature::SERVER_COMPRESSION);
    let mut compressions = COMPRESSIONS.iter().filter(|_| compresses);
    let mut compression = compressions.next();
    loop {
        let mut all = options.clone();
        all.extend(compression.map(|(_, option)| (*option).to_owned()));
        context.copying.borrow_mut().lines.clear();
        let Err(problem) = basebackup(context, server, remote, &all).await else {
            return Ok(());
        };
        // A replication connection cannot query the libraries that the source was built with.
        let is_unsupported = compression.is_some_and(|(library, _)| lacks(context, library));
        let skips_slot =
            !options.iter().any(|it| it == NO_SLOT) && lacks_only_temporary_slot(context, source);
        if is_unsupported || skips_slot || cleans_up {
            remove_unless_resumable(server).await;
        }
        if is_unsupported {
            tracing::info!(%problem, "repeating the base backup without this compression method");
            compression = compressions.next();
        } else if skips_slot {
            tracing::info!(%problem, "repeating the base backup without a temporary slot");
            options.push(NO_SLOT.into());
        } else if has_damaged_source(context) {
            return Err(problem!("the source {} has damaged pages: {problem}", source.member));
        } else {
            return Err(problem);
        }
    }
}

/// Returns true if the source has reported a wrong checksum. The source's own statistics omit a file
/// with only one damaged page.
fn has_damaged_source(context: &NodeContext) -> bool {
    context.copying.borrow().lines.iter().any(|line| line.contains("checksum error occurred"))
}

/// Returns true if the source had no free slot for pg_basebackup, but retains the backup's WAL with
/// this member's slot. The server's hint names the parameter in every language.
fn lacks_only_temporary_slot(context: &NodeContext, source: &Source) -> bool {
    let is_full =
        context.copying.borrow().lines.iter().any(|it| it.contains("max_replication_slots"));
    let (view, own) = (context.view(), slot_name(&context.config().name));
    let sql = context.reports(&view).named(&source.member).and_then(|facts| facts.sql.as_ref());
    let mut slots = sql.iter().flat_map(|sql| &sql.slots);
    is_full && slots.any(|slot| slot.name == own && slot.restart_lsn > Lsn(0))
}

/// Returns true if the output of pg_basebackup names the compression library, which it does if
/// either side was built without it. The rest of the server's message may be translated.
fn lacks(context: &NodeContext, library: &str) -> bool {
    let output = context.copying.borrow().lines.join(" ");
    output.split(|c: char| !c.is_alphanumeric()).any(|word| word.eq_ignore_ascii_case(library))
}

/// Returns true for the remote of a standby cluster and for a member in another site or zone.
fn is_distant(context: &NodeContext, source: &Source) -> bool {
    let view = context.view();
    let report = view.facts.values().find(|report| report.facts.name == source.member);
    let is_apart = report.is_some_and(|report| {
        let (own, theirs) = (&context.config().tags, &report.facts.tags);
        match own.site().zip(theirs.site()) {
            Some((own, theirs)) => own != theirs,
            None => own.zone().zip(theirs.zone()).is_some_and(|(own, theirs)| own != theirs),
        }
    });
    source.is_remote() || is_apart
}

/// Removes the files of a failed base backup if they are not worth finishing or have filled the
/// disk. A failure is only logged, because the next attempt also empties the directory.
async fn remove_unless_resumable(server: &Server) {
    let remove = async {
        let is_ours = server.data().unfinished()?.as_deref() == Some(BASEBACKUP);
        let has_space = server.check_free_space(None, false).await.is_ok();
        if !is_ours || has_space && server.has_resumable_copy().await? {
            return Ok(());
        }
        server.clear_data_directory().await
    };
    if let Err::<(), Problem>(problem) = remove.await {
        tracing::warn!(%problem, "could not remove the files of the failed base backup");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::{Slot, SqlFacts};

    /// Returns the compression of each run of a pg_basebackup that ends with `script`.
    async fn compressions(node: &FakeNode, source: &Source, script: &str) -> Vec<String> {
        node.install_programs();
        let given = node.dir.path().join("given");
        let help = "case $1 in --help) echo ' --no-clean --no-slot --compress=METHOD'; exit;; esac";
        node.install("pg_basebackup", &format!("{help}\necho $* >> {}\n{script}", given.display()));
        let server = node.context.server().expect("the node has a server");
        std::fs::remove_dir_all(&server.data_dir).expect("the directory exists");
        take(&node.context, &server, source, &Remote::default()).await.ok();
        let runs = std::fs::read_to_string(given).expect("pg_basebackup ran");
        assert!(runs.lines().all(|run| run.contains("--no-clean")), "{runs}");
        let method = |run: &str| {
            run.split(' ').find_map(|it| it.strip_prefix("--compress=")).unwrap_or("").to_owned()
        };
        runs.lines().map(method).collect()
    }

    /// Spec: CPY-13.
    #[actix::test]
    async fn distant_source_uses_best_supported_compression() {
        let remote = Source::remote("127.0.0.1", 1, None);
        let runs = async |more: &str, script: &str| {
            compressions(&FakeNode::new(more), &remote, script).await
        };
        assert_eq!(runs("", "echo 'connection refused' >&2; exit 1").await, ["server-zstd:1"]);
        let refusal = "echo 'this build does not support compression with ZSTD, LZ4' >&2; exit 1";
        assert_eq!(runs("", refusal).await, ["server-zstd:1", "server-lz4", ""]);
        assert_eq!(runs("  basebackup: {compress: none}\n", "").await, [""]);
        assert_eq!(runs("  basebackup: {compress: server-gzip}\n", "").await, ["server-gzip"]);
        for (zone, expected) in [("a", ""), ("b", "server-zstd:1")] {
            let node = FakeNode::new("tags: {zone: a}\n");
            let tags = (&json!({"zone": zone})).into();
            node.receive_facts(Facts { raft_id: 2, name: "n2".into(), tags, ..Facts::default() });
            let member = Source { member: "n2".into(), ..remote.clone() };
            assert_eq!(compressions(&node, &member, "").await, [expected]);
            let node = FakeNode::new("site: a\n");
            let mut facts = Facts { raft_id: 2, name: "n2".into(), ..Facts::default() };
            facts.tags.set_site(Some(zone));
            node.receive_facts(facts);
            assert_eq!(compressions(&node, &member, "").await, [expected]);
        }
    }

    /// Otherwise no replica could be built once the members' slots fill `max_replication_slots`.
    #[actix::test]
    async fn own_slot_replaces_temporary_slot_on_full_source() {
        let refusal = "echo 'HINT:  Free one or increase max_replication_slots.' >&2; exit 1";
        for (name, expected) in [("n1", vec![false, true]), ("n3", vec![false])] {
            let node = FakeNode::new("");
            let slots = vec![Slot { name: name.into(), restart_lsn: Lsn(7), ..Slot::default() }];
            let sql = Some(SqlFacts { slots, ..SqlFacts::default() });
            node.receive_facts(Facts { raft_id: 2, name: "n2".into(), sql, ..Facts::default() });
            compressions(&node, &Source { member: "n2".into(), ..Source::default() }, refusal)
                .await;
            let runs = std::fs::read_to_string(node.dir.path().join("given")).expect("it ran");
            assert_eq!(Vec::from_iter(runs.lines().map(|run| run.contains(NO_SLOT))), expected);
        }
    }

    #[actix::test]
    async fn wrong_checksum_is_attributed_to_the_source() {
        let (node, source) =
            (FakeNode::new(""), Source { member: "n2".into(), ..Source::default() });
        compressions(&node, &source, "echo 'error: checksum error occurred' >&2; exit 1").await;
        let server = node.context.server().expect("the node has a server");
        let error = take(&node.context, &server, &source, &Remote::default()).await;
        assert!(error.is_err_and(|it| it.says("the source n2 has damaged pages")));
    }

    /// Spec: CPY-11.
    #[actix::test]
    async fn only_large_failed_base_backup_is_kept() {
        for (size, is_kept) in [("1M", false), ("1G", true)] {
            let node = FakeNode::new("");
            let table = node.dir.path().join("data/table");
            let script = format!("truncate -s {size} {}; exit 1", table.display());
            compressions(&node, &Source::default(), &script).await;
            assert_eq!(table.exists(), is_kept, "{size}");
        }
    }
}

//! Sends the requests about a standby cluster's slot to the hosts of its remote.
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::log::warn_once::OrUnknown;
use crate::node::standby_cluster::remote_choice::source_of;
use crate::node::{NodeContext, source};
use crate::postgres::client::session::literal;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::remote_slot::{SlotCheck, SlotState};
use surus_pure::cluster::standby_cluster::unused_slots::{SlotOnHost, has_read_command};
use surus_pure::config::StandbyCluster;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// The time for reading a slot's position on one host.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);

/// The slot in `standby_cluster.primary_slot_name`.
pub(super) struct SiteSlot<'a> {
    pub(super) context: &'a Rc<NodeContext>,
    pub(super) section: &'a StandbyCluster,
    pub(super) name: &'a str,
}

impl SiteSlot<'_> {
    /// Performs `check` on the `chosen` host.
    pub(super) async fn check(
        &self,
        chosen: &RemoteFacts,
        check: SlotCheck,
    ) -> Result<SlotState, Problem> {
        if check == SlotCheck::Skip {
            return Ok(SlotState::Available);
        }
        let (server, slot, remote) = (self.context.server()?, self.name, &chosen.address);
        let source = source_of(self.section, chosen);
        let from = source::replication_remote(self.context, &source).await?;
        if check == SlotCheck::CreateIfMissing {
            let is_created = server.ensure_remote_slot(&from, slot).await.map_err(|problem| {
                problem!(
                    "slot `{slot}` does not exist on the remote {remote} and could not be \
                     created: {problem}"
                )
            })?;
            if is_created {
                tracing::info!(slot, remote, "created the slot on the remote");
                return Ok(SlotState::Available);
            }
        }
        server.remote_slot_state(&from, slot).await
    }

    /// Returns the slot on each of the `hosts` that has it. This cluster's WAL ends at `own_end`.
    pub(super) async fn survey(&self, hosts: &[RemoteFacts], own_end: Lsn) -> Vec<SlotOnHost> {
        let reads = hosts.iter().map(|answer| async move {
            let host = answer.answered_by.clone()?;
            let read = tokio::time::timeout(SURVEY_TIMEOUT, self.position(answer)).await;
            let read = read.unwrap_or_else(|_| Err(Problem::from("the query timed out")));
            let restart_lsn = read.or_unknown(format!("check for an unused slot on {host}"))??;
            Some(SlotOnHost { host, restart_lsn, shared_end: own_end.min(answer.position) })
        });
        join_all(reads).await.into_iter().flatten().collect()
    }

    async fn position(&self, host: &RemoteFacts) -> Result<Option<Lsn>, Problem> {
        let source = source_of(self.section, host);
        if has_read_command(host) {
            let from = source::replication_remote(self.context, &source).await?;
            return self.context.server()?.remote_slot_position(&from, self.name).await;
        }
        let session = source::rewind_session(&self.context.postgresql()?, &source).await?;
        let query = format!(
            "SELECT restart_lsn FROM pg_catalog.pg_replication_slots WHERE slot_name = {}",
            literal(self.name)
        );
        session.value(&query).await?.map(|text| text.parse::<Lsn>()).transpose()
    }
}

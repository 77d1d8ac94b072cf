//! Collects the flows and findings of this node and of the other members for the web view.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::{join, join_all};
use serde::Deserialize;
use tokio::task::spawn_blocking;

use super::latest::{Latest, Reading};
use crate::os::clock;
use crate::rest::handle::Handle;
use crate::rest::routes::read::host_facts;
use crate::rest::{current, snapshot};
use crate::rest_client::{Client, Endpoint, NOT_A_BALANCER, parse};
use surus_pure::config::Config;
use surus_pure::doctor::{self, HostFacts};
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::web_view::{NodeReport, Reported, Reports};

/// The minimum time between two inspections of this host, which read disks and files.
const HOST_INTERVAL: Duration = Duration::from_secs(10);
/// The timeout of a request to a member, and the age at which its report is outdated.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Collector {
    host: Latest<Arc<HostFacts>>,
    members: Mutex<BTreeMap<String, Latest<NodeReport>>>,
}

/// Another member's REST API.
struct Peer {
    name: String,
    endpoint: Endpoint,
    /// The fingerprint of its certificate, if that is self-signed.
    pin: Option<String>,
}

impl Collector {
    /// Returns this node's report.
    pub(super) async fn own(&self, handle: &Handle) -> NodeReport {
        let node = handle.clone();
        let query = async move {
            host_facts(&node).await.map(Arc::new).ok_or_else(|| Problem::from("no response"))
        };
        let host = self.host.read(HOST_INTERVAL, query).await;
        let facts = host.value.filter(|_| host.error.is_none()).map(|(facts, _)| facts);
        snapshot(handle, |snapshot| {
            let mut findings = doctor::findings(snapshot, facts.as_deref(), false);
            // The first inspection may still be running.
            let has_ended = facts.is_some() || host.error.is_some();
            findings.retain(|finding| finding.id != "host_unseen" || has_ended);
            NodeReport::of(snapshot, clock::wall(), findings)
        })
    }

    /// Returns the latest reports of all members, which are queried concurrently.
    pub(super) async fn all(&self, handle: &Handle) -> Reports {
        let (config, peers) = (current(handle), peers(handle));
        let queries: Vec<_> = {
            let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
            members.retain(|name, _| peers.iter().any(|peer| peer.name == *name));
            let with_latest =
                |peer: Peer| (members.entry(peer.name.clone()).or_default().clone(), peer);
            peers.into_iter().map(with_latest).collect()
        };
        let others = queries.into_iter().map(|(latest, peer)| {
            let (name, config) = (peer.name.clone(), config.clone());
            let query = async move {
                spawn_blocking(move || peer.report(&config)).await.context("the request failed")?
            };
            async move { (name, reported(latest.read(Duration::ZERO, query).await)) }
        });
        let (others, own) = join(join_all(others), self.own(handle)).await;
        let own = (config.name.clone(), Reported { report: Some(own), ..Reported::default() });
        others.into_iter().chain([own]).collect()
    }
}

fn peers(handle: &Handle) -> Vec<Peer> {
    snapshot(handle, |snapshot| {
        let view = snapshot.view;
        let others = view.cluster.members.iter().filter(|(id, member)| {
            member.name != snapshot.config.name && snapshot.id_of(&member.name) == Some(**id)
        });
        let peers = others.map(|(id, member)| {
            let endpoint = Endpoint::of_member(&member.name, &member.api_url);
            let pin = view.facts.get(id).and_then(|heard| heard.facts.certificate.clone());
            Peer { name: member.name.clone(), endpoint, pin }
        });
        peers.collect()
    })
}

impl Peer {
    fn report(self, config: &Config) -> Result<NodeReport, Problem> {
        let Peer { name, endpoint, pin } = self;
        // The route needs no login, so no password is sent.
        let mut config = config.clone();
        (config.ctl.authentication, config.restapi.authentication) = (None, None);
        let client = Client::for_member(config, &endpoint, pin);
        let path = format!("/ui/node?{NOT_A_BALANCER}");
        let response = client.call("GET", &endpoint, &path, None, MEMBER_TIMEOUT)?;
        // A daemon without the route treats the request as a health check, which fails.
        if response.code == 503 {
            return Err(problem!("{name} runs a version of Surus without the web view"));
        }
        let report = NodeReport::deserialize(&parse(response)?).context("invalid response")?;
        match report.node == name {
            true => Ok(report),
            false => Err(problem!("{endpoint} does not belong to {name}")),
        }
    }
}

fn reported(reading: Reading<NodeReport>) -> Reported {
    let age = reading.value.as_ref().map(|(_, at)| at.elapsed());
    // There is no recent report yet if the page has just been opened.
    let is_late = age.is_none_or(|age| age > MEMBER_TIMEOUT);
    let has_failed = reading.error.is_some();
    let problem = reading.error.or_else(|| is_late.then(|| "waiting for a response".into()));
    let age_ms = age.filter(|_| problem.is_some()).map(|age| age.as_millis() as u64);
    Reported { report: reading.value.map(|(report, _)| report), problem, has_failed, age_ms }
}

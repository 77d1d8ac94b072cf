//! Requests failsafe promises over REST. A leader that gets no response from any arbiter uses this
//! for members whose Raft port is unreachable (FS-27).
//!
//! The response is treated as if it had arrived on the Raft port. The member is therefore verified
//! by the certificate that it previously reported on that port, or by a CA-signed certificate, so
//! that no other host can promise on its behalf.
use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use actix::prelude::*;
use serde_json::Value;
use tokio::sync::oneshot;

use super::Consensus;
use crate::os::rng::random_id;
use crate::peer::OwnKeys;
use crate::rest_client::{Client, Endpoint, base, parse};
use surus_pure::api::failsafe::{self, PromiseRequest};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::Config;
use surus_pure::consensus::io::{Input, Output};
use surus_pure::consensus::lease::Renewal;
use surus_pure::consensus::message::PeerMessage;
use surus_pure::problem::Problem;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The node's current configuration, which is replaced on each reload.
pub type SharedConfig = Arc<RwLock<Arc<Config>>>;

/// Enables promise requests over REST.
#[derive(Message)]
#[rtype(result = "()")]
pub struct AskOverRest(pub SharedConfig);

/// A leader's promise request, received over REST. The response is the promised duration in ms.
#[derive(Message)]
#[rtype(result = "()")]
pub struct PromiseOverRest(pub PromiseRequest, pub oneshot::Sender<Result<Millis, Problem>>);

/// A member's response to a REST request for this renewal.
#[derive(Message)]
#[rtype(result = "()")]
struct Answered(RaftId, Renewal, Result<Value, Problem>);

#[derive(Default)]
pub struct OverRest {
    /// The node's configuration and the recipient of responses; `None` while the fallback is off.
    route: Option<(SharedConfig, Addr<Consensus>)>,
    /// The members whose promise for the last request arrived on the Raft port.
    heard: BTreeSet<RaftId>,
}

impl OverRest {
    /// Records a message that arrived on the Raft port.
    pub fn record_raft_message(&mut self, from: RaftId, message: &PeerMessage) {
        if matches!(message, PeerMessage::Promised { .. }) {
            self.heard.insert(from);
        }
    }
}

impl Consensus {
    /// Called for each message sent to the Raft port at `addr`. A promise request is also sent over
    /// REST, unless the previous request was answered on the Raft port.
    pub(super) fn ask_over_rest(&mut self, addr: &str, message: &PeerMessage) {
        let PeerMessage::Promise { epoch, serial, nonce, ttl_ms } = *message else { return };
        let Some(id) = self.member_at(addr).filter(|id| !self.over_rest.heard.remove(id)) else {
            return;
        };
        let Some((config, answers)) = self.over_rest.route.clone() else { return };
        let Some((endpoint, pin)) = self.endpoint_of(id) else { return };
        let (own, cluster) = (self.core.id(), self.core.cluster());
        let facts = self.core.received_facts().get(&own).map(|heard| &*heard.facts);
        let cluster_id = self.core.founding_record().cluster_id.as_deref().unwrap_or_default();
        let name = cluster.name_of(own).unwrap_or_default();
        let body = failsafe::request(name, cluster_id, (epoch, ttl_ms), facts);
        let endpoint = Endpoint::of_member(cluster.name_of(id).unwrap_or_default(), &endpoint);
        // The request must not depend on the disk, which has the other copy of the keys.
        let keys = OwnKeys::new(&self.keyring.keys).unwrap_or_default();
        tokio::task::spawn_blocking(move || {
            let config = config.read().unwrap_or_else(PoisonError::into_inner).clone();
            let client = Client::for_member((*config).clone(), &endpoint, pin).with_keys(keys);
            let answer = client.call("POST", &endpoint, "/failsafe", Some(&body), RESPONSE_TIMEOUT);
            let renewal = Renewal { epoch, serial, nonce };
            answers.do_send(Answered(id, renewal, answer.and_then(parse)));
        });
    }

    fn member_at(&self, addr: &str) -> Option<RaftId> {
        let mut members = self.core.cluster().members.iter();
        let named = members.find(|(_, member)| member.raft_addr == addr).map(|(id, _)| *id);
        self.connected.get(addr).copied().or(named)
    }

    /// Returns a member's REST URL and, if its certificate is self-signed, the fingerprint. Returns
    /// `None` if any host could respond on its behalf.
    fn endpoint_of(&self, id: RaftId) -> Option<(String, Option<String>)> {
        let endpoint = base(&self.core.cluster().members.get(&id)?.api_url);
        let pin =
            self.core.received_facts().get(&id).and_then(|heard| heard.facts.certificate.clone());
        match endpoint.strip_prefix("http://") {
            // The member also accepts TLS on that port.
            Some(at) => Some((format!("https://{at}"), Some(pin?))),
            None => Some((endpoint, pin)),
        }
    }
}

impl Handler<AskOverRest> for Consensus {
    type Result = ();
    fn handle(&mut self, AskOverRest(config): AskOverRest, ctx: &mut Self::Context) {
        self.over_rest.route = Some((config, ctx.address()));
    }
}

impl Handler<Answered> for Consensus {
    type Result = ();
    fn handle(&mut self, Answered(from, renewal, answer): Answered, _: &mut Self::Context) {
        let (ttl_ms, facts) = match answer.and_then(|answer| failsafe::promised(from, &answer)) {
            Ok(promised) => promised,
            Err(why) => {
                if self.complaints.is_due(&why.to_string(), Instant::now()) {
                    let member = self.core.cluster().name_of(from).unwrap_or_default();
                    tracing::warn!(
                        "member {member} is unreachable on its Raft port and did not confirm \
                         failsafe mode over REST: {why}"
                    );
                }
                return;
            }
        };
        let Renewal { epoch, serial, nonce } = renewal;
        let facts = facts.map(|facts| PeerMessage::Facts((*facts).into()));
        let promise = PeerMessage::Promised { epoch, serial, nonce, ttl_ms };
        for message in facts.into_iter().chain([promise]) {
            self.handle_input(Input::Peer { from, message });
        }
    }
}

impl Handler<PromiseOverRest> for Consensus {
    type Result = ();
    fn handle(&mut self, request: PromiseOverRest, _: &mut Self::Context) {
        let PromiseOverRest(PromiseRequest { from, epoch, ttl_ms, facts }, reply) = request;
        if let Some(facts) = facts {
            let message = PeerMessage::Facts((*facts).into());
            self.handle_input(Input::Peer { from, message });
        }
        let nonce = [random_id(), random_id()];
        let message = PeerMessage::Promise { epoch, serial: 0, nonce, ttl_ms };
        let outputs = self.outputs_of(Input::Peer { from, message });
        let promised = outputs.iter().find_map(|output| match output {
            Output::SendPeer {
                message: PeerMessage::Promised { nonce: echoed, ttl_ms, .. },
                ..
            } if *echoed == nonce => Some(*ttl_ms),
            _ => None,
        });
        self.execute_outputs(outputs);
        reply
            .send(promised.ok_or_else(|| "a different lease is in effect on this node".into()))
            .ok();
    }
}

#[cfg(test)]
mod tests;

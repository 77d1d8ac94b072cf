//! Messages to the consensus actor, and their handlers.
//!
//! Most messages are inputs for the core. The others update the actor's surrounding state.
use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use tokio::sync::oneshot;

use super::{Consensus, KEYS_WRITTEN};
use crate::fatal::{NOTICE_TIME, fence};
use crate::os::clock;
use crate::peer::{Access, PeerEvent, Pki};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::consensus::io::Input;
use surus_pure::doctor::disk::report_exit;
use surus_pure::problem::Problem;

#[derive(Message)]
#[rtype(result = "()")]
pub struct CoreInput(pub Input);

#[derive(Message)]
#[rtype(result = "()")]
pub struct PeerNotification(pub PeerEvent);

/// The result and duration of the write with this number.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Written(pub u64, pub std::io::Result<Duration>);

/// Proposes a command to the Raft log. The response is sent once the command is applied locally, or
/// contains the reason for the failure.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Propose(pub Command, pub oneshot::Sender<Result<Outcome, Problem>>);

/// Makes this node a learner before it stops.
#[derive(Message)]
#[rtype(result = "()")]
pub struct GiveUpVote(pub oneshot::Sender<Result<Outcome, Problem>>);

/// Reports that a watchdog was opened to back up the guard. The deadline must leave time for it.
#[derive(Message)]
#[rtype(result = "()")]
pub struct WatchdogOpened;

/// Sent after a reload: this node's member record, and the peer admission rule if it changed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SetMember(pub surus_pure::cluster::state::Member, pub Option<Access>);

/// Sent after a configuration reload: the peer certificates.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SetPki(pub Pki);

/// Requests the addresses at which a node of another cluster responds, each with that cluster's ID.
#[derive(Message)]
#[rtype(result = "BTreeMap<String, String>")]
pub struct OtherClusters;

impl Handler<OtherClusters> for Consensus {
    type Result = MessageResult<OtherClusters>;
    fn handle(&mut self, _: OtherClusters, _: &mut Self::Context) -> Self::Result {
        MessageResult(self.peers.other_clusters())
    }
}

impl Handler<CoreInput> for Consensus {
    type Result = ();
    fn handle(&mut self, message: CoreInput, _: &mut Self::Context) {
        self.handle_input(message.0);
    }
}

impl Handler<PeerNotification> for Consensus {
    type Result = ();
    fn handle(&mut self, message: PeerNotification, _: &mut Self::Context) {
        self.peer_event(message.0);
    }
}

impl Handler<Written> for Consensus {
    type Result = ();
    fn handle(&mut self, Written(number, result): Written, ctx: &mut Self::Context) {
        match result {
            Ok(took) => {
                let us = took.as_micros() as u64;
                self.disk.count += 1;
                self.disk.last_us = us;
                self.disk.max_us = self.disk.max_us.max(us);
                match number {
                    0 => {}
                    KEYS_WRITTEN => self.keys_written(),
                    _ => self.handle_input(Input::Persisted { number }),
                }
            }
            Err(error) => {
                const WHAT: &str = "could not write the Raft log";
                self.handle(ExitNotice(format!("{WHAT}: {error}")), ctx);
                std::thread::spawn(move || {
                    std::thread::sleep(NOTICE_TIME);
                    fence(WHAT, &error)
                });
            }
        }
    }
}

/// Sends the reason why the daemon is about to exit to the other members. Consensus then handles no
/// further message.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct ExitNotice(pub(super) String);

impl Handler<ExitNotice> for Consensus {
    type Result = ();
    fn handle(&mut self, ExitNotice(reason): ExitNotice, ctx: &mut Self::Context) {
        if let Some(last) = self.core.received_facts().get(&self.core.id()) {
            let mut facts = Facts::clone(&last.facts);
            facts.serial += 1;
            report_exit(&mut facts, reason);
            self.handle_input(Input::Local(Box::new(facts)));
        }
        actix::AsyncContext::wait(ctx, actix::fut::wrap_future(std::future::pending()));
    }
}

impl Handler<Propose> for Consensus {
    type Result = ();
    fn handle(&mut self, Propose(command, reply): Propose, _: &mut Self::Context) {
        let ticket = self.ticket(reply);
        self.handle_input(Input::Propose { ticket, command });
    }
}

impl Handler<GiveUpVote> for Consensus {
    type Result = ();
    fn handle(&mut self, GiveUpVote(reply): GiveUpVote, _: &mut Self::Context) {
        let ticket = self.ticket(reply);
        self.handle_input(Input::GiveUpVote { ticket });
    }
}

impl Handler<WatchdogOpened> for Consensus {
    type Result = ();
    fn handle(&mut self, WatchdogOpened: WatchdogOpened, _: &mut Self::Context) {
        if let Some((epoch, deadline)) = self.core.write_deadline(clock::now()) {
            self.move_deadline(epoch, Some(deadline));
        }
    }
}

impl Handler<SetMember> for Consensus {
    type Result = ();
    fn handle(&mut self, SetMember(member, access): SetMember, _: &mut Self::Context) {
        self.core.set_member(member);
        access.into_iter().for_each(|access| self.peers.set_access(access));
    }
}

impl Handler<SetPki> for Consensus {
    type Result = ();
    fn handle(&mut self, SetPki(pki): SetPki, _: &mut Self::Context) {
        self.peers.set_pki(pki);
        self.publish();
    }
}

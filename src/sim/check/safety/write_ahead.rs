//! Checks P6: no effect occurs before its journal record or Raft log entry is durable.
use raft::eraftpb::{Message, MessageType};

use crate::check::Checks;
use crate::model::host::Host;

/// Checks that an operation starts only after the record that requested it is the flow's last
/// durable record.
pub fn operation_is_recorded(
    checks: &mut Checks,
    host: &Host,
    serial: u64,
    visit: u64,
    resumed: bool,
) {
    let daemon = host.daemon.as_ref();
    let flow = daemon.and_then(|daemon| daemon.all_flows().find(|flow| flow.serial == serial));
    let Some(machine) = flow.map(|flow| flow.frame.machine()) else { return };
    let (flow, state) = (machine.flow(), machine.state());
    let Some(durable) = host.disk.journal.get(flow) else {
        return checks
            .violate("P6", format!("{flow} runs an operation although its journal is empty"));
    };
    let is_recorded =
        durable.to == state && (durable.visit == visit || (resumed && durable.visit < visit));
    if !is_recorded {
        let what = format!(
            "{flow} runs an operation in {state}, visit {visit}, but the journal is at {}",
            durable.to
        );
        checks.violate("P6", what);
    }
}

/// Checks that the state that an outgoing Raft message acknowledges is durable.
pub fn message_is_durable(checks: &mut Checks, host: &Host, message: &Message) {
    if message.reject {
        return;
    }
    if message.get_msg_type() == MessageType::MsgRequestVoteResponse {
        votes_once(checks, host, message);
    }
    let log = &host.disk.log;
    let hard_state = log.hard_state.clone().unwrap_or_default();
    let durable = match message.get_msg_type() {
        MessageType::MsgRequestVoteResponse => {
            hard_state.term > message.term
                || (hard_state.term == message.term && hard_state.vote == message.to)
        }
        MessageType::MsgAppendResponse => log.last().max(1) >= message.index,
        _ => true,
    };
    if !durable {
        let what = format!(
            "n{} sends {:?} of term {} index {} before it is durable",
            host.at,
            message.get_msg_type(),
            message.term,
            message.index
        );
        checks.violate("P6", what);
    }
}

/// Checks that a node votes for only one candidate per term, across all of its restarts.
fn votes_once(checks: &mut Checks, host: &Host, message: &Message) {
    let of = (host.raft_id, message.term);
    let given = *checks.votes.entry(of).or_insert(message.to);
    if given != message.to {
        let (at, to, term) = (host.at, message.to, message.term);
        let what = format!("n{at} votes for {to} in term {term} after voting for {given}");
        checks.violate("P6", what);
    }
}

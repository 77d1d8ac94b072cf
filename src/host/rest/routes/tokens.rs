//! Handles `POST /tokens` and `DELETE /tokens/ID`, which issue and revoke join tokens.
use super::admin::propose;
use crate::os::clock;
use crate::rest::body::Body;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::snapshot;
use surus_pure::api::auth::tokens;
use surus_pure::cluster::state::command::{Command, Outcome};

/// Adds a token to the Raft log. The response lists the members to include in the printed token.
pub async fn issue(handle: &Handle, body: Body<'_>) -> Reply {
    let request = match body.required().await {
        Ok(request) => request,
        Err(reply) => return reply,
    };
    let now_s = clock::epoch_s();
    let wanted = snapshot(handle, |snapshot| tokens::prepare_token(snapshot, request, now_s));
    let (token, issuers) = match wanted {
        Ok(wanted) => wanted,
        Err(answer) => return answer.into(),
    };
    let body = serde_json::to_value(issuers).expect("serialization succeeds");
    propose_and_reply(handle, Command::IssueToken { token }, Reply::json(200, &body)).await
}

pub async fn revoke(handle: &Handle, path: &str) -> Reply {
    let id = path.trim_matches('/').rsplit('/').next().unwrap_or_default();
    match snapshot(handle, |snapshot| tokens::named(&snapshot.view.cluster, id)) {
        Ok(key) => {
            let reply = Reply::text(200, format!("the token {id} was revoked"));
            propose_and_reply(handle, Command::RevokeToken { key }, reply).await
        }
        Err(answer) => answer.into(),
    }
}

async fn propose_and_reply(handle: &Handle, command: Command, reply: Reply) -> Reply {
    match propose(handle, command).await {
        Ok(Outcome::Done) => reply,
        Ok(Outcome::Refused(why)) => Reply::text(409, why),
        Err(why) => Reply::text(503, why),
    }
}

//! `token`: manages the join tokens that admit new nodes (SEC-14).
//!
//! A token's secret is generated locally and is never sent to a member. The Raft log stores only
//! the public half of a key derived from the secret.
use rustix::rand::{GetRandomFlags, getrandom};
use serde_json::{Value, json};

use crate::ctl::Outcome;
use crate::ctl::args::{Format, JoinRole, NewToken, Token, TokenTask};
use crate::ctl::client::{Client, parse};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::render::units::time;
use surus_host::peer::OwnKeys;
use surus_pure::api::auth::tokens::Issuers;
use surus_pure::api::format::units;
use surus_pure::cluster::membership::tokens::TokenRole;
use surus_pure::config::JoinToken;
use surus_pure::problem::ResultExt;
use surus_pure::quoting::ctl;

const COLUMNS: [Column; 5] = [
    Column::left("Token"),
    Column::left("Lets in"),
    Column::right("Uses left"),
    Column::left("Until").formatted(time),
    Column::left("Counts"),
];

pub fn token(client: &Client, task: &Token) -> Outcome {
    match &task.task {
        TokenTask::New(wanted) => {
            let (token, issuers) = issue(client, wanted)?;
            line(&token.text());
            eprintln!(
                "Set this token as raft.token in the configuration file of the joining node, which \
                 then needs no raft.password. The token is valid until {}; revoke it with `{}`.",
                issuers.until,
                ctl("token revoke").operand(&issuers.id)
            );
            Ok(())
        }
        TokenTask::List(task) => list(client, task.format),
        TokenTask::Revoke(args) => {
            let answer = client.change("DELETE", &format!("/tokens/{}", args.id), None)?;
            if answer.code != 200 {
                return Err(answer.body.trim().into());
            }
            line(answer.body.trim());
            Ok(())
        }
    }
}

/// Creates a token and returns it together with the cluster's response.
pub fn issue(client: &Client, wanted: &NewToken) -> Outcome<(JoinToken, Issuers)> {
    let ttl_ms = units::milliseconds(&wanted.ttl).and_then(|ms| u64::try_from(ms).ok());
    let ttl_ms = ttl_ms.filter(|ms| *ms >= 1000);
    let ttl_ms = ttl_ms.ok_or(
        "--ttl must be a number of seconds or a duration with a unit, such as 30min, 1h or 7d",
    )?;
    let mut secret = [0; 16];
    getrandom(&mut secret, GetRandomFlags::empty()).context("could not generate a token")?;
    let key = OwnKeys::of_token(&JoinToken::new(secret, &[], Vec::new()))?.current();
    let role = match wanted.role {
        JoinRole::Any => TokenRole::Any,
        JoinRole::Voter => TokenRole::Voter,
        JoinRole::Learner => TokenRole::Learner,
        JoinRole::Witness => TokenRole::Witness,
    };
    let body = json!({"key": key, "role": role, "ttl_s": ttl_ms / 1000, "uses": wanted.uses});
    let answer = client.change("POST", "/tokens", Some(&body))?;
    if answer.code != 200 {
        return Err(answer.body.trim().into());
    }
    let issuers: Issuers =
        serde_json::from_str(&answer.body).context("could not parse the member's response")?;
    let keys: Vec<[u8; 32]> = issuers.keys.iter().map(|key| key.0).collect();
    let addrs = issuers.addresses.iter().filter_map(|addr| addr.parse().ok()).collect();
    Ok((JoinToken::new(secret, &keys, addrs), issuers))
}

fn list(client: &Client, format: Format) -> Outcome {
    let body = client.any("/tokens").and_then(parse)?;
    if format == Format::Json {
        line(&surus_pure::api::format::python_json::dumps(&body));
        return Ok(());
    }
    let rows: Vec<Row> = body["tokens"].as_array().into_iter().flatten().map(row).collect();
    line(&table::render(format, None, &COLUMNS, &rows));
    Ok(())
}

fn row(token: &Value) -> Row {
    let counts = if token["counts"] == true { "yes" } else { "no" };
    let cells = json!({"Token": token["id"], "Lets in": token["role"], "Uses left": token["uses_left"],
        "Until": token["until"], "Counts": counts});
    cells.as_object().cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing;

    #[test]
    fn token_request_contains_given_ttl() {
        let (sender, received) = std::sync::mpsc::channel();
        let client = testing::client(move |text| {
            sender.send(text.to_owned()).ok();
            Some(json!({"id": "x", "until": "later", "keys": [], "addresses": []}))
        });
        for (ttl, text) in [("1h", "\"ttl_s\": 3600, "), ("90", "\"ttl_s\": 90, ")] {
            let wanted = NewToken { role: JoinRole::Any, ttl: ttl.into(), uses: 1 };
            assert!(issue(&client, &wanted).is_ok(), "{ttl}");
            assert!(received.try_iter().any(|request| request.contains(text)), "{ttl}");
        }
    }
}

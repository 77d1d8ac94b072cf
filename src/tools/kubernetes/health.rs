//! Reads the health checks of the sidecar's member.
use serde_json::Value;

use surus_host::rest_client::{Client, NOT_A_BALANCER, Response, base};
use surus_pure::problem::{Problem, problem};

/// Whether the member should receive the cluster's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leadership {
    /// The member serves as the primary or the standby leader.
    Leads,
    /// The server has the leader's role but does not serve, for example while it is suspended.
    Interrupted,
    /// The server is a replica, or will start as one.
    Follows,
}

pub(super) struct Member {
    client: Client,
    base: String,
}

impl Member {
    pub(super) fn at(address: &str) -> Member {
        let base = base(address);
        Member { client: Client::new(None, vec![base.clone()]), base }
    }

    pub(super) fn leadership(&self) -> Result<Leadership, Problem> {
        let primary = self.check("/primary")?;
        if primary.code == 200 {
            return Ok(Leadership::Leads);
        }
        let status: Value = serde_json::from_str(&primary.body).unwrap_or_default();
        Ok(match status["role"].as_str() {
            Some("standby_leader") if self.check("/standby-leader")?.code == 200 => {
                Leadership::Leads
            }
            Some("primary" | "promoted" | "standby_leader") | None => Leadership::Interrupted,
            Some(_) => Leadership::Follows,
        })
    }

    pub(super) fn is_replica(&self) -> Result<bool, Problem> {
        Ok(self.check("/replica")?.code == 200)
    }

    /// Returns false if the member has a quorum or does not respond.
    pub(super) fn reports_no_quorum(&self) -> bool {
        let response = self.client.get(&self.base, "/cluster").ok();
        let body = response.and_then(|it| serde_json::from_str::<Value>(&it.body).ok());
        body.is_some_and(|body| body["surus"]["quorum"] == false)
    }

    /// Runs a health check. Any status but its two results is an error.
    fn check(&self, path: &str) -> Result<Response, Problem> {
        let response = self.client.get(&self.base, &format!("{path}?{NOT_A_BALANCER}"))?;
        match response.code {
            200 | 503 => Ok(response),
            code => Err(problem!("{}{path} returned status {code}", self.base)),
        }
    }
}

//! Reads the state of a cluster from Patroni's REST API, with GET requests only.
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use crate::ctl::client::{Client, Response, base, local_endpoints};
use surus_pure::config::Config;
use surus_pure::problem::{Problem, problem};

/// The responses of one Patroni daemon.
pub(super) struct Patroni {
    /// The base URL that responded.
    pub url: String,
    pub status: Status,
    pub cluster: Cluster,
    /// The dynamic configuration.
    pub config: Value,
    pub history: Vec<Value>,
}

/// The body of `GET /patroni`.
#[derive(Deserialize)]
pub(super) struct Status {
    pub patroni: Daemon,
    /// Absent unless PostgreSQL accepts connections.
    pub server_version: Option<u32>,
    /// Present if the daemon is Surus, which serves the same API.
    surus: Option<IgnoredAny>,
}

#[derive(Deserialize)]
pub(super) struct Daemon {
    pub version: String,
    pub scope: String,
    /// Older versions of Patroni do not report the name.
    pub name: Option<String>,
}

/// The body of `GET /cluster`.
#[derive(Deserialize)]
pub(super) struct Cluster {
    pub members: Vec<Member>,
    #[serde(default)]
    pub pause: bool,
    pub scheduled_switchover: Option<IgnoredAny>,
}

#[derive(Deserialize)]
pub(super) struct Member {
    pub name: String,
    pub role: String,
    #[serde(default)]
    pub state: String,
    #[serde(default)]
    pub pending_restart: bool,
    pub scheduled_restart: Option<IgnoredAny>,
    #[serde(default)]
    pub tags: Value,
}

/// Queries Patroni at `url`, or else at the REST address in `config`.
///
/// # Errors
/// Returns an error if there is no response, or if it is not that of a Patroni of this cluster.
pub(super) fn query(config: &Config, url: Option<&str>) -> Result<Patroni, Problem> {
    let mut config = config.clone();
    let mut urls = url.map_or_else(|| local_endpoints(&config), |url| vec![base(url)]);
    if url.is_some_and(|url| url.contains('@')) {
        return Err(problem!("--url must not contain a login; it is taken from the configuration"));
    }
    if urls.iter().all(|url| url.starts_with("http://")) {
        // The client sends a login without TLS only to a local address, which `restapi.listen`
        // always is. Patroni needs no login for these requests, so another address gets none.
        urls.reverse();
        if url.is_some() {
            (config.ctl.authentication, config.restapi.authentication) = (None, None);
        }
    }
    let scope = config.scope.clone();
    let client = Client::new(Some(config), urls);
    let (url, response) = first_response(&client)?;
    let status = identify(url, &response, &scope)?;
    Ok(Patroni {
        url: url.to_owned(),
        status,
        cluster: get(&client, url, "/cluster")?,
        config: Value::Object(get(&client, url, "/config")?),
        history: get(&client, url, "/history")?,
    })
}

fn first_response(client: &Client) -> Result<(&str, Response), Problem> {
    let mut failure = problem!("the configuration has no restapi.listen");
    for url in client.endpoints() {
        match client.get(url, "/patroni") {
            Ok(response) => return Ok((url.as_str(), response)),
            Err(problem) => failure = problem,
        }
    }
    Err(problem!(
        "could not reach Patroni: {failure}; run this command while Patroni is running, or \
         specify its address with --url"
    ))
}

/// Parses the response to `GET /patroni`. No error quotes the body, which may contain secrets.
fn identify(url: &str, response: &Response, scope: &str) -> Result<Status, Problem> {
    let Ok(status) = serde_json::from_str::<Status>(&response.body) else {
        return Err(problem!(
            "{url} is not Patroni's REST API: GET /patroni returned status code {} without \
             Patroni's status; check restapi.listen, or specify the address with --url",
            response.code
        ));
    };
    if status.surus.is_some() {
        return Err(problem!("{url} is Surus, not Patroni; check it with `surus doctor` instead"));
    }
    if status.patroni.scope != scope {
        return Err(problem!(
            "Patroni at {url} manages the cluster {}, but the configuration is for {scope}; \
             correct `scope` or the address",
            status.patroni.scope
        ));
    }
    Ok(status)
}

fn get<T: DeserializeOwned>(client: &Client, url: &str, path: &str) -> Result<T, Problem> {
    let response = client.get(url, path)?;
    let body = serde_json::from_str(&response.body).ok().filter(|_| response.code == 200);
    body.ok_or_else(|| {
        problem!(
            "could not read {url}{path}: unexpected response with status code {}; check in \
             Patroni's log that it can reach its DCS",
            response.code
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_patroni_of_same_cluster_is_accepted() {
        let outcome = |code, body: &str| {
            let response = Response { code, body: body.to_owned(), etag: None };
            identify("http://h:1", &response, "main").map(|status| status.patroni.version)
        };
        let daemon = r#""patroni": {"version": "4.1.5", "scope": "main"}"#;
        assert_eq!(outcome(200, &format!("{{{daemon}}}")), Ok("4.1.5".into()));
        for (code, body, expected) in [
            (404, "hunter2".into(), "is not Patroni's REST API"),
            (200, r#"{"patroni": "hunter2"}"#.into(), "is not Patroni's REST API"),
            (200, format!(r#"{{{daemon}, "surus": {{}}}}"#), "is Surus, not Patroni"),
            (200, format!("{{{}}}", daemon.replace("main", "shop")), "manages the cluster shop"),
        ] {
            let error = outcome(code, &body).expect_err(&body).to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}

//! Reads, patches and deletes objects on the Kubernetes API server.
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt, fs};

use serde_json::{Value, json};
use ureq::Agent;
use ureq::http::Request;

use surus_host::rest_client::verifying_agent;
use surus_pure::config::HostPort;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Time limit of a request, including the connection.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The status of a change whose `resourceVersion` is outdated.
const CONFLICT: u16 = 409;
const NOT_FOUND: u16 = 404;

/// An object in the pod's namespace.
pub(super) struct Object {
    kind: &'static str,
    /// The path of the kind's API group and version.
    group: &'static str,
    /// The kind's segment in a URL.
    resource: &'static str,
    name: String,
}

impl Object {
    pub(super) fn service(name: &str) -> Object {
        Object { kind: "Service", group: "api/v1", resource: "services", name: name.to_owned() }
    }

    pub(super) fn pod(name: &str) -> Object {
        Object { kind: "pod", group: "api/v1", resource: "pods", name: name.to_owned() }
    }

    pub(super) fn stateful_set(name: &str) -> Object {
        let name = name.to_owned();
        Object { kind: "StatefulSet", group: "apis/apps/v1", resource: "statefulsets", name }
    }

    pub(super) fn controller_revision(name: &str) -> Object {
        let (resource, name) = ("controllerrevisions", name.to_owned());
        Object { kind: "ControllerRevision", group: "apis/apps/v1", resource, name }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

pub(super) struct Api {
    agent: Agent,
    server: String,
    pub(super) namespace: String,
    token_file: PathBuf,
}

impl Api {
    /// Returns a client for the API server that the kubelet names in every container's environment.
    pub(super) fn in_pod(credentials: &Path, namespace: &str) -> Result<Api, Problem> {
        let host = env::var("KUBERNETES_SERVICE_HOST").ok();
        let port = env::var("KUBERNETES_SERVICE_PORT").ok().and_then(|port| port.parse().ok());
        let (host, port) = host.zip(port).ok_or(
            "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT do not name an API server; run \
             this command in a pod of the Helm chart (see docs/kubernetes.md)",
        )?;
        Ok(Api::new(&format!("https://{}", HostPort { host, port }), credentials, namespace))
    }

    pub(super) fn new(server: &str, credentials: &Path, namespace: &str) -> Api {
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .proxy(None)
            .max_redirects(0)
            .timeout_global(Some(TIMEOUT));
        Api {
            agent: verifying_agent(config.build(), credentials.join("ca.crt")),
            server: server.to_owned(),
            namespace: namespace.to_owned(),
            token_file: credentials.join("token"),
        }
    }

    pub(super) fn get(&self, object: &Object) -> Result<Value, Problem> {
        self.find(object)?.ok_or_else(|| refusal(NOT_FOUND, &Value::Null))
    }

    /// Returns `None` if the object does not exist.
    pub(super) fn find(&self, object: &Object) -> Result<Option<Value>, Problem> {
        match self.send("GET", object, String::new())? {
            (200, body) if body["metadata"]["resourceVersion"].is_string() => Ok(Some(body)),
            (NOT_FOUND, _) => Ok(None),
            (code, body) => Err(refusal(code, &body)),
        }
    }

    /// Applies a merge patch. Returns false if the object has changed since `current` was read.
    pub(super) fn patch(
        &self,
        object: &Object,
        current: &Value,
        mut patch: Value,
    ) -> Result<bool, Problem> {
        patch["metadata"]["resourceVersion"] = current["metadata"]["resourceVersion"].clone();
        match self.send("PATCH", object, patch.to_string())? {
            (200, _) => Ok(true),
            (CONFLICT, _) => Ok(false),
            (code, body) => Err(refusal(code, &body)),
        }
    }

    /// Deletes an object with its own grace period. Returns false if the object has changed or
    /// disappeared since `current` was read.
    pub(super) fn delete(&self, object: &Object, current: &Value) -> Result<bool, Problem> {
        let version = &current["metadata"]["resourceVersion"];
        let options = json!({"preconditions": {"resourceVersion": version}});
        match self.send("DELETE", object, options.to_string())? {
            (200 | 202, _) => Ok(true),
            (CONFLICT | NOT_FOUND, _) => Ok(false),
            (code, body) => Err(refusal(code, &body)),
        }
    }

    /// Returns the status and the body, which is null unless it is JSON.
    fn send(&self, method: &str, object: &Object, body: String) -> Result<(u16, Value), Problem> {
        // The kubelet replaces the token before it expires.
        let file = self.token_file.display();
        let token = fs::read_to_string(&self.token_file).map_err(|error| {
            problem!("could not read {file}: {error}; mount the ServiceAccount's token there")
        })?;
        let Object { group, resource, name, .. } = object;
        let format = if method == "PATCH" { "merge-patch+json" } else { "json" };
        let request = Request::builder()
            .method(method)
            .uri(format!("{}/{group}/namespaces/{}/{resource}/{name}", self.server, self.namespace))
            .header("Authorization", format!("Bearer {}", token.trim()))
            .header("Content-Type", format!("application/{format}"))
            .header("User-Agent", "surus")
            .body(body)
            .context(format_args!("{file} does not contain a token"))?;
        let unreachable = |error: ureq::Error| {
            problem!(
                "no response from the API server ({error}); if it is running, allow this pod to \
                 connect to it"
            )
        };
        let mut response = self.agent.run(request).map_err(unreachable)?;
        let text = response.body_mut().read_to_string().map_err(unreachable)?;
        Ok((response.status().as_u16(), serde_json::from_str(&text).unwrap_or_default()))
    }
}

fn refusal(code: u16, body: &Value) -> Problem {
    match code {
        401 => "the API server refused the token; run `helm upgrade` if the ServiceAccount is \
                missing, and then delete this pod to get a new token"
            .into(),
        403 => "the ServiceAccount may not read or change it; run `helm upgrade` to restore the \
                Role and the RoleBinding"
            .into(),
        NOT_FOUND => "it does not exist; run `helm upgrade` to create it again".into(),
        _ => {
            let message = body["message"].as_str().unwrap_or("the body is not an object");
            problem!("the API server responded with status {code}: {message}")
        }
    }
}

//! Creates the REST client for the cluster that a command addresses.
use std::path::Path;
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::args::ClientOptions;
use super::config_file::{Search, variable};
use super::{Outcome, Stop};
use surus_host::config;
use surus_host::rest_client::is_local_host;
pub use surus_host::rest_client::{
    ACTION_WAIT, Client, Endpoint, Response, base, configured_endpoints, is_listening,
    local_endpoints, parse,
};
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::config::{Config, Fault, fingerprint};
use surus_pure::problem::{Problem, ResultExt};

/// How long a waiting command tolerates getting no response before it fails.
const OUTAGE_MAX: Duration = Duration::from_secs(30);

/// Times a waiting command's outage. Short outages are tolerated, as a daemon may be restarting.
#[derive(Default)]
pub struct OutageTimer(Option<Instant>);

impl OutageTimer {
    /// Returns the response, or `None` if the request failed but the outage is still short. Returns
    /// the error once the outage is too long.
    pub fn tolerate<T, E>(&mut self, answer: Result<T, E>) -> Result<Option<T>, E> {
        match answer {
            Ok(answer) => {
                self.0 = None;
                Ok(Some(answer))
            }
            Err(error) => {
                let since = *self.0.get_or_insert_with(Instant::now);
                if since.elapsed() > OUTAGE_MAX { Err(error) } else { Ok(None) }
            }
        }
    }
}

/// Creates the client. With `-d` or `DCS_URL`, the configuration supplies credentials but no
/// addresses.
pub fn open(arguments: &ClientOptions) -> Outcome<Client> {
    let node = || load_named(&Search::of_process().node_file()?).ok();
    Ok(configured(arguments)?.or_keys_of(node))
}

fn configured(arguments: &ClientOptions) -> Outcome<Client> {
    let url = arguments.dcs_url.clone();
    let url = url.or_else(|| Some(variable("DCS_URL")?.to_string_lossy().into_owned()));
    let mut config = load(&Search::of_process(), arguments.config_file.as_deref(), url.is_some())?;
    if arguments.insecure && config.is_none() {
        config = Some(config::load_without_file().map_err(error_message)?);
    }
    if let Some(config) = &mut config {
        config.ctl.tls.insecure |= arguments.insecure;
    }
    if let Some(url) = url {
        let (endpoint, pin) = address(&url)?;
        return Ok(Client::for_target(config, endpoint, pin));
    }
    let endpoints = config.as_ref().map(configured_endpoints).unwrap_or_default();
    if endpoints.is_empty() {
        let text = "No cluster address is known. Use -c with a configuration file that sets \
             restapi.connect_address or raft.partner_addrs (default: /etc/surus/surus.yml), or -d \
             with a member's REST API address";
        return Err(text.into());
    }
    Ok(Client::new(config, endpoints))
}

/// Splits the `-d` value into the base URL and the optional certificate fingerprint after `#`.
fn address(url: &str) -> Outcome<(String, Option<String>)> {
    let Some((url, pin)) = url.split_once('#') else { return Ok((base(url), None)) };
    let endpoint = base(url);
    if !endpoint.starts_with("https://") {
        return Err("a fingerprint after # requires an https:// address".into());
    }
    let invalid = "invalid fingerprint after # in the address; expected 64 hexadecimal digits, as printed \
         by `openssl x509 -noout -fingerprint -sha256 -in FILE`";
    Ok((endpoint, Some(fingerprint(pin).ok_or(invalid)?)))
}

/// Loads the configuration from the first source that applies.
///
/// As for the daemon, the variables complete the system file. That file is not used for an explicit
/// target or for variables that address another daemon. Either may belong to another cluster and
/// must not receive this cluster's credentials.
fn load(search: &Search, option: Option<&Path>, has_target: bool) -> Outcome<Option<Config>> {
    if let Some(path) = search.patronictl_file(option) {
        return load_named(&path).map(Some);
    }
    let environment = config::load_environment().transpose().map_err(error_message);
    if has_target {
        return environment;
    }
    let variables = environment.as_ref().ok().and_then(Option::as_ref);
    let with_address = variables.filter(|it| !configured_endpoints(it).is_empty());
    let path = match search.client_default() {
        Ok(Some(path)) => path,
        Err(error) if with_address.is_none() => return Err(error),
        // Variables with an address suffice for an OS user who cannot read the file.
        _ => return environment,
    };
    let combined = load_named(&path)?;
    match with_address {
        Some(variables) if addresses_another_daemon(variables, &combined) => environment,
        _ => Ok(Some(combined)),
    }
}

/// Returns true if the variables name no member, and give an address at which the daemon of the
/// `combined` configuration does not listen.
fn addresses_another_daemon(variables: &Config, combined: &Config) -> bool {
    let address = &combined.restapi.connect_address;
    let is_own =
        || address.port == combined.restapi.listen.port && is_local_host(&address.to_string());
    variables.name.is_empty() && variables.restapi.connect_address.port > 0 && !is_own()
}

/// Loads the settings that a client needs, either from a node's configuration file or from a file
/// that contains only connection settings.
pub fn load_named(path: &Path) -> Outcome<Config> {
    load_as(path, config::load_for_client)
}

/// Loads the complete configuration of a node.
pub fn load_node(path: &Path) -> Outcome<Config> {
    load_as(path, config::load_file)
}

fn load_as(path: &Path, load: fn(&Path) -> Result<Config, Vec<Fault>>) -> Outcome<Config> {
    // An empty path means PATRONI_CONFIGURATION.
    if !path.as_os_str().is_empty() && std::fs::File::open(path).is_err() {
        return Err(Stop::Error(format!(
            "Provided config file {} not existing or no read rights. \
             Check the -c/--config-file parameter",
            path.display()
        )));
    }
    load(path).map_err(error_message)
}

fn error_message(faults: Vec<Fault>) -> Stop {
    let faults: Vec<String> = faults.iter().map(ToString::to_string).collect();
    Stop::Error(faults.join("\n"))
}

/// Returns the body of `/cluster`. Its scope is the configured one if the member reports none.
pub(crate) fn listing(client: &Client) -> Result<Cluster, Problem> {
    let body = client.cluster()?;
    Ok(Cluster { scope: client.scope(&body), ..decode(body)? })
}

/// Converts a response body to its type.
pub(crate) fn decode<T: DeserializeOwned>(body: Value) -> Result<T, Problem> {
    T::deserialize(&body).context("the response has an unexpected format")
}

/// Queries all `members` at once, so that the timeouts of lost hosts do not add up.
pub(crate) fn concurrently<M: Sync, T: Send>(
    members: &[M],
    query: impl Fn(&M) -> T + Sync,
) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = members.iter().map(|it| scope.spawn(|| query(it))).collect();
        threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_file_is_not_read_for_explicit_target() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("surus.yml");
        let text = "scope: main\nrestapi: {authentication: {username: a, password: b}}\n";
        std::fs::write(&file, text).expect("the file is written");
        let has_credentials = |option, has_target| {
            let config = load(&Search::with_system_file(&file), option, has_target);
            config.expect("the file is valid").is_some_and(|it| it.restapi.authentication.is_some())
        };
        assert!(has_credentials(None, false));
        assert!(!has_credentials(None, true));
        assert!(has_credentials(Some(file.as_path()), true));
    }

    #[test]
    fn variables_complete_system_file_unless_they_address_another_daemon() {
        let file = [("surus.yml".to_owned(), "restapi: {listen: '127.0.0.1:8008'}".to_owned())];
        for (name, address, is_other) in [
            ("", "127.0.0.1:8008", false),
            ("", "127.0.0.1:8009", true),
            // A container can publish its port under another number.
            ("pg1", "127.0.0.1:8011", false),
        ] {
            let variables = [("PATRONI_NAME", name), ("PATRONI_RESTAPI_CONNECT_ADDRESS", address)];
            let variables = variables.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            let read = |parts: &[(String, String)]| {
                let reading = surus_pure::config::read_for_client(Path::new(""), parts, &variables);
                reading.config.expect("the configuration is valid")
            };
            assert_eq!(addresses_another_daemon(&read(&[]), &read(&file)), is_other, "{address}");
        }
    }

    /// Spec: SEC-28.
    #[test]
    fn address_accepts_certificate_fingerprint() {
        let (printed, digits) = (["AB"; 32].join(":"), "ab".repeat(32));
        let endpoint = String::from("https://10.0.0.1:8008");
        let whole = format!("{endpoint}#sha256 Fingerprint={printed}\n");
        for url in [format!("{endpoint}#{printed}"), format!("{endpoint}/patroni#{digits}"), whole]
        {
            assert_eq!(address(&url), Ok((endpoint.clone(), Some(digits.clone()))), "{url}");
        }
        assert_eq!(address("10.0.0.1:8008"), Ok((endpoint.replace("https", "http"), None)));
        for (url, error_message) in [
            (format!("10.0.0.1:8008#{digits}"), "requires an https:// address"),
            (format!("{endpoint}#{}", &digits[1..]), "64 hexadecimal digits"),
            (format!("{endpoint}#"), "64 hexadecimal digits"),
        ] {
            let Err(Stop::Error(text)) = address(&url) else { panic!("{url}") };
            assert!(text.contains(error_message), "{text}");
        }
    }

    #[test]
    fn only_long_outage_is_an_error() {
        let mut outage = OutageTimer::default();
        assert_eq!(outage.tolerate(Err::<(), _>("silent")), Ok(None));
        outage.0 = Instant::now().checked_sub(OUTAGE_MAX + Duration::from_secs(1));
        assert_eq!(outage.tolerate(Err::<(), _>("silent")), Err("silent"));
        assert_eq!(outage.tolerate(Ok::<_, &str>(7)), Ok(Some(7)));
        assert_eq!(outage.tolerate(Err::<(), _>("silent")), Ok(None));
    }
}

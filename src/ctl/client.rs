//! Creates the REST client for the cluster that a command addresses.
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::args::ClientOptions;
use super::{Outcome, Stop};
use surus_host::config;
pub use surus_host::rest_client::{
    ACTION_WAIT, Client, Response, base, configured_endpoints, is_listening, local_endpoints, parse,
};
use surus_pure::config::{Config, Fault, fingerprint};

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
    let file = arguments.config_file.clone();
    let file = file.or_else(|| variable("PATRONICTL_CONFIG_FILE").map(PathBuf::from));
    let mut config = load(file.as_deref())?;
    if arguments.insecure && config.is_none() {
        config = Some(config::load_without_file().map_err(error_message)?);
    }
    if let Some(config) = &mut config {
        config.ctl.tls.insecure |= arguments.insecure;
    }
    let url = arguments.dcs_url.clone();
    let url = url.or_else(|| Some(variable("DCS_URL")?.to_string_lossy().into_owned()));
    if let Some(url) = url {
        let (endpoint, pin) = address(&url)?;
        return Ok(Client::for_target(config, endpoint, pin));
    }
    let endpoints = config.as_ref().map(configured_endpoints).unwrap_or_default();
    if endpoints.is_empty() {
        let text = "No cluster address is known. Use -c with a configuration file that sets \
             restapi.connect_address or raft.partner_addrs, or -d with a member's REST API address";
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

/// Loads the configuration. Only the default file may be missing; the environment is then used.
fn load(path: Option<&Path>) -> Outcome<Option<Config>> {
    let path = match path {
        Some(path) => path.to_owned(),
        None => match default_path(variable).filter(|path| path.is_file()) {
            Some(path) => path,
            None => return config::load_environment().transpose().map_err(error_message),
        },
    };
    load_named(&path).map(Some)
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
    if std::fs::File::open(path).is_err() {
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

/// Returns an environment variable. An empty value is treated as unset, as in patronictl.
fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns patronictl's default configuration path for the given environment.
fn default_path(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let own = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let configurations = own.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".config")))?;
    Some(configurations.join("patroni/patronictl.yaml"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_config_path_matches_patronictl() {
        let path = |set: &[(&str, &str)]| {
            let found = default_path(|name| {
                let (_, value) = set.iter().find(|(variable, _)| *variable == name)?;
                Some(OsString::from(value))
            });
            found.map(|path| path.display().to_string())
        };
        let home = ("HOME", "/home/a");
        let file = "/home/a/.config/patroni/patronictl.yaml";
        assert_eq!(path(&[home]).as_deref(), Some(file));
        let file = "/etc/xdg/patroni/patronictl.yaml";
        assert_eq!(path(&[home, ("XDG_CONFIG_HOME", "/etc/xdg")]).as_deref(), Some(file));
        assert_eq!(path(&[]), None);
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

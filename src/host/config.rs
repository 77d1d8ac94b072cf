//! Loads the configuration from files and the environment.
mod adoption;
pub mod bin_dir;
mod compatibility;
mod debian_registration;
pub mod directories;
mod host_check;
mod kernel;
pub mod local_member;
mod missing_wal;
mod overrides;
pub mod permissions;
mod preflight;
mod prerequisites;
mod refusals;
mod settings;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use serde_json::Value;

use super::os::account::Account;
use super::os::environment::is_private_variable;
use super::os::input_file::read_limited;
use permissions::{exposed_secret, exposure};
use surus_pure::config::parse::diagnostics::Place;
use surus_pure::config::value::password_file;
use surus_pure::config::{
    self, Config, DEFAULT_SUPERUSER, Fault, Reading, named_password_files, read_for_client,
    read_parts,
};
use surus_pure::input::decode_lossy;

pub use adoption::AdoptionCheck;
pub use bin_dir::find_bin_dir;
pub use compatibility::check_compatibility;
pub use host_check::{check_host, check_ports, raft_pki, raft_pki_at_start};
pub use host_check::{check_overrides, check_prerequisites, check_settings};
pub(crate) use host_check::{check_restart, check_start};
pub use missing_wal::missing_wal;
pub use preflight::check_bootstrap;

/// The environment variable that holds the complete configuration if there is no file.
const CONFIGURATION_VARIABLE: &str = "PATRONI_CONFIGURATION";
/// The name of a configuration that consists only of the individual variables.
const VARIABLES_SOURCE: &str = "environment variables";
/// Maximum size of a configuration file, or of all files of a directory together, in bytes.
const CONFIGURATION_BYTES_MAX: u64 = 16 << 20;
/// Maximum length of a password in a password file, in bytes.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// Reads a file, or the `*.yml` and `*.yaml` files of a directory in name order, and applies
/// overrides from the environment. Returns all validation errors at once.
pub fn load_file(path: &Path) -> Result<Config, Vec<Fault>> {
    let reading = examine(path);
    reading.config.ok_or(reading.faults)
}

/// Like [`load_file`], but reads only the settings that a client needs, which may be missing.
pub fn load_for_client(path: &Path) -> Result<Config, Vec<Fault>> {
    let reading = examine_as(path, read_for_client);
    reading.config.ok_or(reading.faults)
}

/// Like [`load_for_client`], but reads only the environment. Returns `None` if no configuration
/// variable is set.
pub fn load_environment() -> Option<Result<Config, Vec<Fault>>> {
    let has_variables = environment().keys().any(|name| is_private_variable(name));
    has_variables.then(load_without_file)
}

/// Returns true if the environment describes a node, so that no file is required.
pub fn environment_describes_node() -> bool {
    let env = environment();
    whole_configuration(&env).is_some() || has_any(&env, &["PATRONI_SCOPE", "PATRONI_NAME"])
}

fn has_any(env: &BTreeMap<String, String>, names: &[&str]) -> bool {
    names.iter().any(|name| env.get(*name).is_some_and(|value| !value.is_empty()))
}

fn whole_configuration(env: &BTreeMap<String, String>) -> Option<String> {
    // The variable often holds the contents of a file, including its byte order mark.
    let text = decode_lossy(env.get(CONFIGURATION_VARIABLE)?.as_bytes());
    Some(text).filter(|text| !["", "{}"].contains(&text.trim()))
}

/// Like [`load_environment`], but also returns a configuration if no variable is set.
pub fn load_without_file() -> Result<Config, Vec<Fault>> {
    let reading = read_without_file(environment());
    reading.config.ok_or(reading.faults)
}

/// Reads the complete configuration from a single variable if that is set, as the daemon does, and
/// otherwise from the individual variables.
fn read_without_file(env: BTreeMap<String, String>) -> Reading {
    match sources(Path::new(""), env) {
        Ok((path, parts, env)) => read_for_client(&path, &parts, &env),
        Err(fault) => Reading { faults: vec![fault], ..Reading::default() },
    }
}

/// Like [`load_file`], but returns the warnings even if there are validation errors.
pub fn examine(path: &Path) -> Reading {
    examine_as(path, read_parts)
}

type Reader = fn(&Path, &[(String, String)], &BTreeMap<String, String>) -> Reading;

fn examine_as(path: &Path, read: Reader) -> Reading {
    let (source, parts, mut env) = match sources(path, environment()) {
        Ok(sources) => sources,
        Err(fault) => return Reading { faults: vec![fault], ..Reading::default() },
    };
    let mut reading = read(&source, &parts, &env);
    // The default depends on the data directory, which is known only now.
    if let Some(name) = reading.config.as_ref().and_then(other_default_superuser) {
        env.insert(DEFAULT_SUPERUSER.into(), name);
        reading = read(&source, &parts, &env);
    }
    set_default_passfile(&mut reading, &env.get("HOME").map(PathBuf::from).unwrap_or_default());
    reading.config.iter_mut().for_each(make_paths_absolute);
    if source == Path::new(VARIABLES_SOURCE) && source != path && path != Path::new("") {
        let warning = file_fault(path, "does not exist, so only the PATRONI_* variables are used");
        reading.config.iter_mut().for_each(|config| config.warnings.push(warning.to_string()));
        reading.warnings.push(warning);
    }
    reading
}

/// Returns the user name that libpq would default to under Patroni, if it is not `postgres` and the
/// configuration may lack a name: `PGUSER`, or else the OS user that runs PostgreSQL.
fn other_default_superuser(config: &Config) -> Option<String> {
    let postgresql = config.postgresql.as_ref().filter(|it| it.superuser.username == "postgres")?;
    let os_user = || match Account::for_data_dir(&postgresql.data_dir).ok()? {
        Some(account) => Some(account.name),
        None => Account::by_uid(rustix::process::geteuid().as_raw()).ok().map(|it| it.name),
    };
    let name = std::env::var("PGUSER").ok().filter(|name| !name.is_empty()).or_else(os_user);
    name.filter(|name| name != "postgres")
}

/// Defaults `postgresql.pgpass` to the home directory of the OS user that runs PostgreSQL, because
/// that user cannot access root's home directory.
fn set_default_passfile(reading: &mut Reading, home: &Path) {
    let postgresql = reading.config.as_mut().and_then(|config| config.postgresql.as_mut());
    let Some(postgresql) = postgresql.filter(|it| it.pgpass == home.join("pgpass")) else { return };
    if let Ok(Some(account)) = Account::for_data_dir(&postgresql.data_dir) {
        postgresql.pgpass = account.home.join("pgpass");
    }
}

/// Resolves relative paths against this process's working directory, as Patroni does. PostgreSQL
/// uses a different working directory, and a daemon identifies the processes that it started by the
/// path of its state directory.
fn make_paths_absolute(config: &mut Config) {
    let passfile = config.postgresql.as_mut().map(|postgresql| &mut postgresql.pgpass);
    for path in passfile.into_iter().chain([&mut config.raft.data_dir]) {
        // An empty path is left unchanged, because a client may not have one.
        if let Ok(complete) = std::path::absolute(&*path) {
            *path = complete;
        }
    }
    let (Some(own), Ok(here)) = (&mut config.postgresql, std::env::current_dir()) else { return };
    for dir in [&mut own.data_dir].into_iter().chain(&mut own.bin_dir).chain(&mut own.config_dir) {
        if dir.is_relative() && !dir.as_os_str().is_empty() {
            *dir = resolve(&here, dir);
        }
    }
}

/// Appends a relative path to the working directory. Leading `..` components are applied, which is
/// exact because the working directory contains no symbolic links.
fn resolve(working_dir: &Path, relative: &Path) -> PathBuf {
    let mut path = working_dir.to_owned();
    let mut rest = relative.components().filter(|part| *part != Component::CurDir).peekable();
    while rest.next_if_eq(&Component::ParentDir).is_some() {
        path.pop();
    }
    path.extend(rest);
    path
}

/// Returns the configuration at `path` as a single value, including environment overrides and
/// secrets, or `None` if it cannot be read.
pub fn whole(path: &Path) -> Option<Value> {
    let (path, parts, env) = sources(path, environment()).ok()?;
    config::whole(&path, &parts, &env)
}

/// A configuration's display name, its texts, and the environment variables that override them.
type Sources = (PathBuf, Vec<(String, String)>, BTreeMap<String, String>);

fn sources(path: &Path, env: BTreeMap<String, String>) -> Result<Sources, Fault> {
    let (path, parts, mut env) = texts(path, env)?;
    for file in named_password_files(&parts) {
        match password_path(&file).map(read_password) {
            Some(Ok(text)) => drop(env.insert(password_file::variable(&file), text)),
            Some(Err(error)) if error.kind() == ErrorKind::FileTooLarge => {
                return Err(file_fault(Path::new(&file), format!("the password file is {error}")));
            }
            // The parser reports the missing password with its key and line.
            _ => {}
        }
    }
    Ok((path, parts, env))
}

/// Returns the path of a password file. A name without a slash refers to a systemd credential of
/// the service; the result is `None` if systemd provides no credentials.
fn password_path(file: &str) -> Option<PathBuf> {
    if file.contains('/') {
        return Some(PathBuf::from(file));
    }
    std::env::var_os("CREDENTIALS_DIRECTORY").map(|dir| Path::new(&dir).join(file))
}

fn read_password(file: PathBuf) -> io::Result<String> {
    String::from_utf8(read_limited(file, PASSWORD_BYTES_MAX)?).map_err(io::Error::other)
}

/// Returns the password files that the configuration refers to.
fn password_files(path: &Path) -> Vec<PathBuf> {
    let named = named_password_files(&parts(path).unwrap_or_default());
    named.iter().filter_map(|file| password_path(file)).collect()
}

fn texts(path: &Path, mut env: BTreeMap<String, String>) -> Result<Sources, Fault> {
    let whole = whole_configuration(&env);
    env.remove(CONFIGURATION_VARIABLE);
    let fault = match parts(path) {
        Ok(parts) => return Ok((path.to_owned(), parts, env)),
        Err(Unreadable { fault, is_absent: false }) => return Err(fault),
        Err(Unreadable { fault, is_absent: true }) => fault,
    };
    if let Some(text) = whole {
        // As in Patroni, the other variables are then ignored.
        env.retain(|name, _| name == "HOME");
        let name = format!("environment variable {CONFIGURATION_VARIABLE}");
        return Ok((PathBuf::from(&name), vec![(name, text)], env));
    }
    // Patroni also ignores a missing file. Here the variables must describe a complete database
    // node, so that a mistyped path is still reported and cannot turn a node into a witness.
    let required = ["PATRONI_SCOPE", "PATRONI_RAFT_SELF_ADDR", "PATRONI_POSTGRESQL_DATA_DIR"];
    let is_unnamed = path == Path::new("") || path == Path::new(VARIABLES_SOURCE);
    if is_unnamed || required.iter().all(|name| has_any(&env, &[name])) {
        return Ok((PathBuf::from(VARIABLES_SOURCE), Vec::new(), env));
    }
    Err(fault)
}

fn file_fault(file: &Path, message: impl Into<String>) -> Fault {
    Fault::new(&Place::new(&Arc::from(file.display().to_string()), None), "", message)
}

/// Returns the configuration variables and HOME, which is looked up if a service lacks it. Invalid
/// UTF-8 is replaced.
fn environment() -> BTreeMap<String, String> {
    let all = std::env::vars_os();
    let text = all.map(|(k, v)| (k.to_string_lossy().into(), v.to_string_lossy().into_owned()));
    let is_relevant = |(name, _): &(String, String)| is_private_variable(name) || name == "HOME";
    let mut env: BTreeMap<_, _> = text.filter(is_relevant).collect();
    if env.get("HOME").is_none_or(String::is_empty)
        && let Ok(account) = Account::by_uid(rustix::process::geteuid().as_raw())
    {
        env.insert("HOME".into(), account.home.display().to_string());
    }
    env
}

/// Returns the configuration files at `path`.
fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = vec![path.to_path_buf()];
    if path.is_dir() {
        let entries = std::fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
        let yaml = |path: &PathBuf| {
            let name = path.as_os_str().as_encoded_bytes();
            let is_other_type = path.metadata().is_ok_and(|metadata| !metadata.is_file());
            (name.ends_with(b".yml") || name.ends_with(b".yaml")) && !is_other_type
        };
        files = entries.into_iter().map(|entry| entry.path()).filter(yaml).collect();
        files.sort();
    }
    Ok(files)
}

/// Returns a message for each configuration file at `path`, and each private key that it refers to,
/// that other OS users can access. `config` is the parsed configuration, if it is valid.
pub fn exposures(path: &Path, config: Option<&Config>) -> Vec<String> {
    let (files, passwords) = (files(path).unwrap_or_default(), password_files(path));
    // `exposure` reads the whole file.
    let is_readable = |file: &&PathBuf| {
        file.metadata().is_ok_and(|it| it.is_file() && it.len() <= CONFIGURATION_BYTES_MAX)
    };
    let exposed = files.iter().filter(is_readable).filter_map(|file| exposure(file));
    let passwords = passwords.iter().filter_map(|file| exposed_secret(file, "password"));
    let keys = config.into_iter().flat_map(key_files);
    exposed.chain(passwords).chain(keys.filter_map(|file| exposed_secret(file, "key"))).collect()
}

/// Returns the private key files that are not protected by a password.
fn key_files(config: &Config) -> impl Iterator<Item = &PathBuf> {
    let rest = config.restapi.tls.iter().map(|tls| (&tls.keyfile, &tls.keyfile_password));
    let raft = config.raft.tls.iter().map(|tls| (&tls.keyfile, &tls.keyfile_password));
    rest.chain(raft).filter(|(_, password)| password.is_none()).map(|(file, _)| file)
}

/// The reason why the configuration files could not be read.
struct Unreadable {
    fault: Fault,
    /// Whether the path certainly does not exist.
    is_absent: bool,
}

impl Unreadable {
    fn new(file: &Path, error: &io::Error) -> Unreadable {
        let message = match error.kind() {
            ErrorKind::FileTooLarge => format!("the configuration is {error}"),
            _ => format!("could not be read ({error}); check the path and its permissions"),
        };
        Unreadable {
            fault: file_fault(file, message),
            is_absent: error.kind() == ErrorKind::NotFound,
        }
    }
}

/// Returns the names and contents of the configuration files.
fn parts(path: &Path) -> Result<Vec<(String, String)>, Unreadable> {
    let (mut parts, mut total) = (Vec::new(), 0);
    for file in files(path).map_err(|error| Unreadable::new(path, &error))? {
        let bytes = match read_limited(&file, CONFIGURATION_BYTES_MAX) {
            // Patroni skips a dangling link in a directory, such as an editor's lock file.
            Err(error) if error.kind() == ErrorKind::NotFound && file != path => Vec::new(),
            read => read.map_err(|error| Unreadable::new(&file, &error))?,
        };
        total += bytes.len() as u64;
        if total > CONFIGURATION_BYTES_MAX {
            let message = format!(
                "the configuration is too large: the limit is {} MiB for all files together; \
                 check that this is the intended directory",
                CONFIGURATION_BYTES_MAX >> 20
            );
            return Err(Unreadable { fault: file_fault(path, message), is_absent: false });
        }
        parts.push((file.display().to_string(), decode_lossy(&bytes)));
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise PostgreSQL would look for its passfile in the data directory and no replica would
    /// have a password, and two daemons on one host would kill each other's base backups.
    #[test]
    fn relative_paths_resolve_against_working_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let here = std::env::current_dir().expect("a directory");
        let file = dir.path().join("f.yml");
        let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: raft, self_addr: 'h:2'}\n\
            postgresql: {listen: 'h:3', data_dir: /p, pgpass: own/pgpass, authentication: {superuser: \
            {username: a}, replication: {username: b}}}\n";
        std::fs::write(&file, text).expect("written");
        let config = load_file(&file).expect("the file is valid");
        assert_eq!(config.raft.data_dir, here.join("raft"));
        assert_eq!(config.postgresql.expect("the section").pgpass, here.join("own/pgpass"));
    }

    /// If two files set the same key, the later file takes precedence.
    #[test]
    fn directory_files_are_read_in_name_order() {
        let dir = tempfile::tempdir().expect("a directory");
        let names = ["5.yml", "2.yaml", "7.yml", "0.yml", "6.yml", "3.yaml", "1.yml", "4.yml"];
        for name in names {
            std::fs::write(dir.path().join(name), "").expect("written");
        }
        let read = files(dir.path()).expect("the directory is readable");
        assert!(read.is_sorted() && read.len() == names.len(), "{read:?}");
    }

    /// Containers have no configuration file. As in Patroni, the other variables are then ignored.
    #[test]
    fn configuration_variable_is_used_without_file() {
        let env = [(CONFIGURATION_VARIABLE, "scope: s"), ("PATRONI_SCOPE", "t"), ("HOME", "/h")];
        let env = BTreeMap::from(env.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let (_, parts, left) = texts(Path::new("/absent"), env).expect("the variable is set");
        assert_eq!(parts[0].1, "scope: s");
        assert_eq!(left.into_keys().collect::<Vec<_>>(), ["HOME"]);
    }

    /// Otherwise `surus ctl` would not find the cluster of the daemon in the same container.
    #[test]
    fn clients_read_configuration_variable() {
        let address = |env: &[(&str, &str)]| {
            let env = env.iter().map(|(name, value)| (String::from(*name), String::from(*value)));
            let config =
                read_without_file(env.collect()).config.expect("the configuration is valid");
            (config.scope, config.restapi.connect_address.to_string())
        };
        let one = [("PATRONI_SCOPE", "s"), ("PATRONI_RESTAPI_CONNECT_ADDRESS", "a:1")];
        assert_eq!(address(&one), ("s".into(), "a:1".into()));
        let whole = (CONFIGURATION_VARIABLE, "scope: t\nrestapi: {connect_address: 'b:2'}\n");
        assert_eq!(address(&[one[0], one[1], whole]), ("t".into(), "b:2".into()));
    }

    #[test]
    fn password_is_read_from_password_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let [file, secret_file] = ["surus.yml", "word"].map(|name| dir.path().join(name));
        std::fs::write(&secret_file, "a long random word\n").expect("written");
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: '127.0.0.1:1'}}\n\
             raft: {{data_dir: /r, self_addr: 'h:2', password_file: '{}'}}\n",
            secret_file.display()
        );
        std::fs::write(&file, text).expect("written");
        let password = load_file(&file).expect("the configuration is valid").raft.password;
        assert_eq!(password.expect("the password is set").0, "a long random word");
    }

    /// Spec: SEC-31.
    #[test]
    fn each_world_readable_file_is_reported() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().expect("a directory");
        let [file, secret_file] = ["surus.yml", "word"].map(|name| dir.path().join(name));
        std::fs::write(&secret_file, "a long random word").expect("written");
        let text = format!(
            "scope: s\nname: n\nraft: {{data_dir: /r, self_addr: 'h:2', password_file: '{0}'}}\n\
             restapi:\n  listen: '127.0.0.1:1'\n  certfile: /c\n  keyfile: '{0}'\n  \
             authentication: {{username: u, password: p}}\n",
            secret_file.display()
        );
        std::fs::write(&file, text).expect("written");
        let config = load_file(&file).expect("the configuration is valid");
        let exposure_counts = |mode: u32| {
            for path in [&file, &secret_file] {
                let open = std::fs::Permissions::from_mode(mode);
                std::fs::set_permissions(path, open).expect("chmod succeeds");
            }
            [None, Some(&config)].map(|config| exposures(&file, config).len())
        };
        assert_eq!([exposure_counts(0o640), exposure_counts(0o644)], [[0, 0], [2, 3]]);
    }

    #[test]
    fn password_file_read_is_length_limited() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "x".repeat(10_000)).expect("written");
        let error = read_password(file.path().to_owned()).expect_err("the file is too large");
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn leading_parent_components_are_resolved() {
        let resolved = |relative: &str| resolve(Path::new("/a/b"), Path::new(relative));
        assert_eq!(resolved("./data").as_os_str(), "/a/b/data");
        assert_eq!(resolved("../x/../data").as_os_str(), "/a/x/../data");
    }
}

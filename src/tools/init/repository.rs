//! A pgBackRest repository, and the files with which a host reaches it.
use anyhow::{Context, bail};

use super::bundle::{Access, Bundle};
use super::hosts::{self, Host};
use super::options::Surroundings;
use super::recipes::{ini_line, pgbackrest_conf};

/// The configuration file that pgBackRest reads if /etc/pgbackrest/pgbackrest.conf is missing.
pub const CONF: &str = "/etc/pgbackrest.conf";
/// pgBackRest's default repository, at which an NFS export is mounted.
const MOUNT_POINT: &str = "/var/lib/pgbackrest";
/// The unit that mounts an NFS export.
pub const MOUNT_UNIT: &str = "/etc/systemd/system/var-lib-pgbackrest.mount";
/// The file with which a clone reads its origin's repository.
pub const ORIGIN_CONF: &str = "/etc/surus/origin-pgbackrest.conf";
const KEY_VARIABLES: [(&str, &str); 2] =
    [("repo1-s3-key", "AWS_ACCESS_KEY_ID"), ("repo1-s3-key-secret", "AWS_SECRET_ACCESS_KEY")];

pub struct Repository {
    pub stanza: String,
    /// The path of pgBackRest's configuration file.
    pub conf_path: String,
    pub conf: String,
    /// The NFS export that the hosts mount, as it is written in a unit.
    pub export: Option<String>,
}

impl Repository {
    /// Interprets the value of `--backup-repo`.
    pub fn at(place: &str, stanza: &str, surroundings: &Surroundings) -> anyhow::Result<Self> {
        let (location, export) = if let Some(rest) = place.strip_prefix("s3://") {
            (bucket(rest, surroundings)?, None)
        } else if place.starts_with('/') && place != "/" {
            (vec![("repo1-path", place.trim_end_matches('/').to_owned())], None)
        } else {
            (vec![("repo1-path", MOUNT_POINT.to_owned())], Some(export(place)?))
        };
        let conf = pgbackrest_conf(stanza, &location)?;
        Ok(Repository { stanza: stanza.to_owned(), conf_path: CONF.to_owned(), conf, export })
    }

    /// Returns each line with the name of its section, and with its key and value if it has them.
    fn lines(&self) -> impl Iterator<Item = (&str, &str, Option<(&str, &str)>)> {
        self.conf.lines().scan("", |section, line| {
            let text = line.trim();
            if let Some(name) = text.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
                *section = name;
            }
            let option = text.split_once('=').filter(|_| !text.starts_with('#'));
            Some((*section, line, option.map(|(key, value)| (key.trim(), value.trim()))))
        })
    }

    /// Returns the options that apply to all commands, those of the stanza last.
    fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        ["global", &self.stanza].into_iter().flat_map(|name| {
            self.lines().filter(move |line| line.0 == name).filter_map(|line| line.2)
        })
    }

    fn option(&self, name: &str) -> Option<&str> {
        self.options().filter(|(key, _)| *key == name).last().map(|(_, value)| value)
    }

    /// Returns the repository's path, if it is in the hosts' file system.
    pub fn directory(&self) -> Option<&str> {
        let is_posix = ["posix", "cifs"].contains(&self.option("repo1-type").unwrap_or("posix"));
        let is_local = is_posix && self.option("repo1-host").is_none();
        is_local.then(|| self.option("repo1-path").unwrap_or(MOUNT_POINT))
    }

    /// Returns the files and checks of a member that archives to the repository.
    pub fn for_member(&self, data_dir: &str) -> anyhow::Result<Bundle> {
        let own = ini_line("pg1-path", data_dir)?;
        let lines = self.lines().map(|(section, line, option)| match option {
            Some(("pg1-path", _)) if section == self.stanza => own.clone(),
            _ => format!("{line}\n"),
        });
        let conf: String = lines.collect();
        Ok(self.access("rw").file(&self.conf_path, conf, Access::Secret))
    }

    /// Returns the files and checks of a clone, which can only read the repository.
    pub fn for_clone(&self, data_dir: &str, surroundings: &Surroundings) -> anyhow::Result<Bundle> {
        let is_for_writing =
            |key: &str| ["retention", "bundle", "block", "link"].iter().any(|it| key.contains(it));
        let mut options: Vec<(&str, String)> = Vec::new();
        let mut set = |key, value: String| {
            options.retain(|(earlier, _)| *earlier != key);
            options.push((key, value));
        };
        for (key, value) in self.options() {
            if key.starts_with("repo1-") && !is_for_writing(key) && key != "repo1-s3-token" {
                set(key, value.to_owned());
            }
        }
        if self.directory().is_none() {
            self.reading_keys(surroundings)?.into_iter().for_each(|(key, value)| set(key, value));
        }
        let lines = options.iter().map(|(key, value)| ini_line(key, value));
        let options = lines.collect::<anyhow::Result<String>>()?;
        let conf = format!(
            "# The origin's repository. Only the two commands that read it know its location.\n\
             [global:restore]\n{options}\n[global:archive-get]\n{options}\n[{}]\n{}",
            self.stanza,
            ini_line("pg1-path", data_dir)?
        );
        let bundle = self.access("ro").file(ORIGIN_CONF, conf, Access::Secret);
        let Some(directory) = self.directory().filter(|_| self.export.is_none()) else {
            return Ok(bundle);
        };
        let escaped = directory.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%");
        let text = format!(
            "# A clone must never write to its origin's repository.\n\
             [Service]\nReadOnlyPaths=\"-{escaped}\"\n"
        );
        Ok(bundle.file("/etc/systemd/system/surus.service.d/clone.conf", text, Access::Public))
    }

    /// Returns the options that replace the origin's credentials, which permit writing.
    fn reading_keys(&self, env: &Surroundings) -> anyhow::Result<Vec<(&'static str, String)>> {
        if self.option("repo1-type") != Some("s3") || self.option("repo1-host").is_some() {
            bail!("a clone can be generated only for a repository in a directory or an S3 bucket");
        }
        let advice = "a clone needs a key of its own, which can only read the origin's bucket";
        let mut keys = keys(env).context(advice)?;
        if keys.iter().any(|(key, value)| self.option(key) == Some(value)) {
            bail!("{advice}; AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY have the origin's key");
        }
        keys.push(("repo1-s3-key-type", "shared".into()));
        Ok(keys)
    }

    /// Returns the mount unit and the checks. `mode` is `rw` or `ro`.
    fn access(&self, mode: &str) -> Bundle {
        let bundle = Bundle::default().check(&["need", "pgbackrest"]);
        let Some(directory) = self.directory() else { return bundle };
        let check = ["require_access", if mode == "rw" { "-w" } else { "-r" }, directory];
        let Some(export) = &self.export else { return bundle.check(&check) };
        let unit = format!(
            "[Unit]\nDescription=pgBackRest repository\n\n\
             [Mount]\nWhat={export}\nWhere={MOUNT_POINT}\nType=nfs\nOptions={mode}\n\n\
             [Install]\nWantedBy=remote-fs.target\n"
        );
        bundle
            .check(&["need", "mount.nfs", "nfs-common or nfs-utils"])
            .file(MOUNT_UNIT, unit, Access::Public)
            .step(&["systemctl", "--quiet", "enable", "--now", "var-lib-pgbackrest.mount"])
            .step(&check)
    }
}

fn export(place: &str) -> anyhow::Result<String> {
    let expected = || {
        format!(
            "invalid repository {place:?}; expected /DIRECTORY, HOST:/PATH or s3://BUCKET/PREFIX"
        )
    };
    let (host, path) = place.split_once(":/").with_context(expected)?;
    let address = hosts::address(host).with_context(expected)?;
    let is_special = |c: char| c.is_control() || "\\\"'".contains(c);
    if path.starts_with('/') || path.contains(is_special) || path.trim_end() != path {
        bail!(expected());
    }
    let host = Host { name: String::new(), address, is_witness: false };
    Ok(format!("{}:/{}", host.uri_address(), path.replace('%', "%%")))
}

fn required(name: &str, surroundings: &Surroundings) -> anyhow::Result<String> {
    (surroundings.variable)(name).with_context(|| format!("set the variable {name} for the bucket"))
}

fn keys(surroundings: &Surroundings) -> anyhow::Result<Vec<(&'static str, String)>> {
    if (surroundings.variable)("AWS_SESSION_TOKEN").is_some() {
        bail!("AWS_SESSION_TOKEN is set, so the key would expire; use a permanent key");
    }
    KEY_VARIABLES.iter().map(|(key, name)| Ok((*key, required(name, surroundings)?))).collect()
}

/// Returns the options for `BUCKET/PREFIX`.
fn bucket(text: &str, env: &Surroundings) -> anyhow::Result<Vec<(&'static str, String)>> {
    let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
    hosts::name(bucket).with_context(|| format!("invalid bucket {bucket:?}"))?;
    let region = required("AWS_REGION", env)?;
    let mut options = vec![
        ("repo1-type", "s3".to_owned()),
        ("repo1-path", format!("/{}", prefix.trim_end_matches('/'))),
        ("repo1-s3-bucket", bucket.to_owned()),
    ];
    match (env.variable)("AWS_ENDPOINT_URL") {
        None => options.push(("repo1-s3-endpoint", format!("s3.{region}.amazonaws.com"))),
        Some(url) => {
            let host = url.trim_end_matches('/').strip_prefix("https://");
            let host = host.filter(|it| !it.is_empty() && !it.contains(['/', '@', ' ']));
            let host =
                host.context("AWS_ENDPOINT_URL must be https://HOST or https://HOST:PORT")?;
            options.push(("repo1-s3-endpoint", host.to_owned()));
            // Other storage rarely has a DNS name for each bucket.
            options.push(("repo1-s3-uri-style", "path".to_owned()));
        }
    }
    options.push(("repo1-s3-region", region));
    options.extend(keys(env)?);
    Ok(options)
}

//! `surus init`: writes the configuration files of a new cluster.
mod hosts;
mod template;
#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;

use self::hosts::Host;
use self::template::{Cluster, Passwords};
use crate::ctl::{self, Stop};
use surus_pure::quoting::CommandLine;

/// Arguments of `surus init`.
#[derive(Args, Debug)]
pub struct InitArgs {
    /// The database hosts: a member name, and the IP address or host name at which the other
    /// members reach it. Without NAME=, the name is derived from the address
    #[arg(required = true, value_name = "NAME=ADDRESS")]
    hosts: Vec<String>,
    /// Cluster name
    #[arg(long, value_name = "NAME", default_value = "main", value_parser = hosts::name)]
    scope: String,
    /// Add a witness, which votes but runs no PostgreSQL; may be repeated
    #[arg(long = "witness", value_name = "NAME=ADDRESS")]
    witnesses: Vec<String>,
    /// Network from which PostgreSQL accepts clients; may be repeated; default: the subnets that
    /// the host is connected to
    #[arg(long, value_name = "CIDR", value_parser = hosts::network)]
    clients: Vec<String>,
    /// PostgreSQL's data directory on the hosts; default: the cluster name in /var/lib/postgresql,
    /// or in /var/lib/pgsql if this machine has only that directory
    #[arg(long, value_name = "DIR", value_parser = absolute_path)]
    data_dir: Option<String>,
    /// Directory in which to create NAME/surus.yml for each host; default: the cluster name
    #[arg(short, long, value_name = "DIR")]
    output: Option<PathBuf>,
}

/// Writes the files, prints the next steps and returns the exit code.
pub fn run(args: &InitArgs) -> i32 {
    let written = write_all(args).map(|steps| ctl::render::table::line(&steps));
    ctl::exit_code(written.map_err(|error| Stop::Error(format!("{error:#}"))))
}

/// Writes one file per host and returns the next steps.
fn write_all(args: &InitArgs) -> anyhow::Result<String> {
    let hosts = hosts::parse(&args.hosts, &args.witnesses)?;
    let output = args.output.as_deref().unwrap_or(Path::new(&args.scope));
    for dir in hosts.iter().map(|host| output.join(&host.name)) {
        if dir.try_exists().with_context(|| format!("could not access {}", dir.display()))? {
            bail!(
                "{} already exists and may contain the passwords of a cluster; remove it, or \
                 choose another directory with --output",
                dir.display()
            );
        }
    }
    let passwords = Passwords::generate().context("could not generate passwords")?;
    let default_dir = || format!("{}/{}", postgres_home(Path::is_dir), args.scope);
    let data_dir = &args.data_dir.clone().unwrap_or_else(default_dir);
    let (scope, clients) = (&args.scope, &args.clients);
    let cluster = Cluster { scope, data_dir, hosts: &hosts, clients, passwords };
    for host in &hosts {
        let dir = output.join(&host.name);
        write(&dir, &cluster.file_of(host))
            .with_context(|| format!("could not write {}/surus.yml", dir.display()))?;
    }
    Ok(next_steps(output, &hosts, data_dir))
}

fn absolute_path(text: &str) -> Result<String, &'static str> {
    let is_valid = text.starts_with('/') && !text.contains(char::is_control);
    is_valid.then(|| text.to_owned()).ok_or("expected an absolute path, such as /srv/pg/main")
}

/// Returns the directory that the PostgreSQL packages of this machine's distribution create.
fn postgres_home(is_dir: impl Fn(&Path) -> bool) -> &'static str {
    let (deb, rpm) = ("/var/lib/postgresql", "/var/lib/pgsql");
    if is_dir(rpm.as_ref()) && !is_dir(deb.as_ref()) { rpm } else { deb }
}

/// Creates `dir/surus.yml`. The directory protects the passwords here. The file is readable by its
/// group, because `scp` copies the mode and the daemon reads /etc/surus as a group member.
fn write(dir: &Path, text: &str) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let path = dir.join("surus.yml");
    File::create_new(&path)?.write_all(text.as_bytes())?;
    fs::set_permissions(path, Permissions::from_mode(0o640))
}

fn next_steps(output: &Path, hosts: &[Host], data_dir: &str) -> String {
    let copy = |host: &Host| {
        let file = output.join(&host.name).join("surus.yml");
        let target = format!("root@{}:/etc/surus/", host.uri_address());
        format!("    {}\n", CommandLine::new("scp").operand(file.display()).operand(target))
    };
    let copies: String = hosts.iter().map(copy).collect();
    let warning = match hosts.len() {
        ..3 => {
            "\n\nWarning: automatic failover needs three members. Use three database hosts, or\n\
             two and a --witness."
        }
        _ => "",
    };
    format!(
        "Wrote the configuration to {}. The files contain generated passwords; keep them private.\n\
         PostgreSQL's data directory will be {data_dir}.\n\
         \n\
         Copy each file to its host:\n{copies}\
         Then run on every host:\n    sudo systemctl enable --now surus\n\
         The hosts must reach each other on TCP ports 5432, 8008 and 2380.{warning}",
        output.display()
    )
}

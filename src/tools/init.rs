//! `surus init`: writes the files of a new cluster, a standby cluster, a clone or one more member.
mod bundle;
mod clone;
mod hba;
mod hosts;
mod installation;
mod join;
mod new_cluster;
mod node_file;
mod options;
mod output;
mod recipes;
mod report;
mod repository;
mod source;
mod standby;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub use self::options::InitArgs;
use self::options::Surroundings;
use self::source::Source;
use crate::ctl::{self, Stop};

/// Writes the files, prints the next steps and returns the exit code.
pub fn run(args: &InitArgs) -> i32 {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let surroundings = Surroundings { variable: &variable, get: &source::get };
    let written = write_all(args, &surroundings).map(|steps| ctl::render::table::line(&steps));
    ctl::exit_code(written.map_err(|error| Stop::Error(format!("{error:#}"))))
}

/// Writes one directory per host and returns the next steps. All checks precede the first write.
fn write_all(args: &InitArgs, surroundings: &Surroundings) -> anyhow::Result<String> {
    let hosts = hosts::parse(&args.hosts, &args.witnesses)?;
    let proxies = hosts::parse_proxies(&args.haproxy)?;
    let installation = match (&args.standby_of, &args.clone_of, &args.join) {
        (Some(file), ..) => standby::plan(args, surroundings, &Source::read(file)?, hosts, proxies),
        (_, Some(file), _) => clone::plan(args, surroundings, &Source::read(file)?, hosts, proxies),
        (.., Some(file)) => join::plan(args, surroundings, &Source::read(file)?, hosts, proxies),
        _ => new_cluster::plan(args, surroundings, hosts, proxies),
    }?;
    let directory = args.output.clone().unwrap_or_else(|| PathBuf::from(&installation.name));
    // sudo is needed only to read the source. Its user installs the files with their own SSH key.
    let has_source = [&args.standby_of, &args.clone_of, &args.join].iter().any(|it| it.is_some());
    let owner = output::sudo_user(surroundings).filter(|_| has_source);
    let bundles = installation.bundles()?;
    output::write(&directory, &bundles, installation.change.as_ref(), owner)?;
    Ok(report::text(&installation, &bundles, &directory))
}

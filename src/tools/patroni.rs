//! The `patroni` command: runs the daemon under Patroni's name and with Patroni's options.
use std::ffi::{OsStr, OsString};
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Parser;

use crate::ctl::command::generate::generate;
use crate::ctl::command::validate;
use crate::ctl::config_file::environment_describes_node;
use surus_pure::api::PATRONI_VERSION;
use surus_pure::problem::{Problem, ResultExt};

/// Run the daemon, or validate or generate a configuration.
#[derive(Parser)]
#[command(disable_version_flag = true, args_override_self = true)]
#[command(after_help = "Example:\n  patroni --validate-config /etc/patroni/config.yml")]
struct Arguments {
    /// Configuration file or directory; if omitted, PATRONI_CONFIGURATION or the other PATRONI_*
    /// variables must contain the complete configuration
    config: Option<PathBuf>,
    /// Print the version
    #[arg(long)]
    version: bool,
    /// Print every error in the configuration and exit
    #[arg(long)]
    validate_config: bool,
    /// With --validate-config: do not check whether the ports are free
    #[arg(short, long)]
    ignore_listen_port: bool,
    /// With --validate-config: print the effective configuration, including environment overrides,
    /// with secrets redacted
    #[arg(short, long)]
    print: bool,
    /// Write a sample configuration to the given file or to standard output
    #[arg(long)]
    generate_sample_config: bool,
    /// Generate a configuration from a running PostgreSQL server
    #[arg(long)]
    generate_config: bool,
    /// With --generate-config: libpq connection string of the server, for a superuser
    #[arg(long, default_value = "")]
    dsn: String,
}

/// The sample configuration. Values that must be replaced are marked with FIXME.
const SAMPLE: &str = include_str!("patroni/sample.yml");

/// Handles the command line of `patroni` or `patroni_raft_controller`. If the daemon should run,
/// returns the path of its configuration.
///
/// # Errors
/// Returns the exit code if the command has been handled completely and the daemon should not run.
pub fn configuration(args: impl Iterator<Item = OsString>) -> Result<PathBuf, i32> {
    let args: Vec<OsString> = args.collect();
    let called_as = args.first().cloned().unwrap_or_default();
    let task = match Arguments::try_parse_from(args) {
        Ok(task) => task,
        Err(error) => {
            let _ = error.print();
            return Err(error.exit_code());
        }
    };
    let has_source = task.config.is_some() || environment_describes_node();
    let config = task.config.unwrap_or_default();
    if task.version {
        println!("{}", version(&called_as));
        return Err(0);
    }
    if task.generate_sample_config {
        return Err(write_config(Ok(SAMPLE.to_owned()), &config));
    }
    if task.generate_config {
        return Err(write_config(generate(&task.dsn), &config));
    }
    if !has_source {
        eprintln!(
            "Error: no configuration was given; specify a file or directory, or set \
             PATRONI_CONFIGURATION or the other PATRONI_* variables"
        );
        return Err(2);
    }
    match task.validate_config {
        true => Err(validate::run(&config, task.ignore_listen_port, task.print)),
        false => Ok(config),
    }
}

/// Returns Patroni's version line, which container image builds compare. `surus --version` prints
/// the Surus version.
fn version(called_as: &OsStr) -> String {
    let name = Path::new(called_as).file_name().unwrap_or(called_as);
    format!("{} {PATRONI_VERSION}", name.to_string_lossy())
}

/// Writes the text to a new private file, because it will contain passwords, or to standard output
/// if no file is given. Returns the exit code.
fn write_config(text: Result<String, Problem>, file: &Path) -> i32 {
    let done = text.and_then(|text| {
        if file.as_os_str().is_empty() {
            print!("{text}");
            return Ok(());
        }
        let mut new = OpenOptions::new();
        let opened = new.write(true).create_new(true).mode(0o600).open(file);
        opened.and_then(|mut opened| opened.write_all(text.as_bytes())).context(file.display())
    });
    let Err(problem) = done else { return 0 };
    eprintln!("{problem}");
    1
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use surus_pure::config::{Fault, read_parts};

    /// Spec: CL-7.
    #[test]
    fn sample_config_is_valid_after_filling_placeholders() {
        let read =
            |text: String| read_parts(Path::new("f"), &[("f".into(), text)], &BTreeMap::new());
        let filled =
            SAMPLE.replace("FIXME_ADDRESS", "10.0.0.1").replace("FIXME_PARTNER", "10.0.0.2");
        let filled = filled.replace("FIXME_PASSWORD", "a long word of your own");
        let reading = read(filled);
        let messages: Vec<String> =
            reading.faults.iter().chain(&reading.warnings).map(Fault::to_string).collect();
        assert_eq!(messages, Vec::<String>::new());
        assert!(reading.config.is_some() && SAMPLE.contains("FIXME"));
    }

    /// Spec: CL-7.
    #[test]
    fn version_line_matches_patroni() {
        assert_eq!(version(OsStr::new("/usr/bin/patroni")), "patroni 4.1.4");
    }

    /// The result must be a usage error, not a failure to read a file with an empty name.
    #[test]
    fn missing_config_argument_is_a_usage_error() {
        let run = |args: &[&str]| configuration(args.iter().map(OsString::from));
        assert_eq!([run(&["patroni"]), run(&["patroni", "--validate-config"])], [Err(2), Err(2)]);
        assert_eq!(run(&["patroni", "--version"]), Err(0));
        assert_eq!(run(&["patroni", "surus.yml"]), Ok("surus.yml".into()));
    }

    #[test]
    fn existing_file_is_not_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("surus.yml");
        let write = |text: &str| write_config(Ok(text.into()), &file);
        assert_eq!((write("first"), write("second")), (0, 1));
        assert_eq!(std::fs::read_to_string(&file).expect("the file exists"), "first");
    }
}

//! `surus view`: converts dumps or a simulated run into one HTML file. It can run on any machine.
use std::fs;
use std::path::PathBuf;

use clap::Args;

use crate::ctl::input::read_json;
use crate::ctl::render::table::line;
use crate::ctl::render::terminal::printable;
use surus_host::rest::ui::document::exported;
use surus_pure::input::RECORDING_BYTES_MAX;
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::web_view::Recording;

/// `surus view …`
#[derive(Args, Debug)]
pub(crate) struct ViewArgs {
    /// Dumps of one cluster (from `surus dump -f json`, with or without --all), or the history of a
    /// simulation run
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// The HTML file to write; it is replaced if it exists
    #[arg(short, long, value_name = "FILE", default_value = "surus.html")]
    output: PathBuf,
}

/// Runs `surus view` and returns the exit code, which is 2 if a file cannot be read or written.
pub(crate) fn run(args: &ViewArgs) -> i32 {
    match export(args) {
        Ok(()) => {
            line(&format!("wrote {}; open it in a browser", args.output.display()));
            0
        }
        Err(error) => {
            eprintln!("{}", printable(&error.to_string()));
            2
        }
    }
}

fn export(ViewArgs { files, output }: &ViewArgs) -> Result<(), Problem> {
    let (mut recording, replaced) = (Recording::default(), output.canonicalize().ok());
    for file in files {
        if replaced.is_some() && file.canonicalize().ok() == replaced {
            return Err(problem!("{} is also an input file; change --output", output.display()));
        }
        recording.add(&read_json(file, RECORDING_BYTES_MAX)?).context(file.display())?;
    }
    let html = exported(&recording.data()?);
    fs::write(output, html).context(format_args!("could not write {}", output.display()))
}

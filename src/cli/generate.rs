//! `surus generate`: writes man pages, shell completions and the command reference.
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use super::args::Generate;
use super::{examples, help, reference};
use crate::ctl::Outcome;
use surus_pure::problem::{Problem, ResultExt};

const SOURCE: &str = concat!("Surus ", env!("CARGO_PKG_VERSION"));
/// The FILES section of the man pages of the two programs.
const FILES: &str = "The default configuration file. Use -c FILE, before or after the command, \
                     to read another file.";

pub(super) fn run(what: &Generate) -> Outcome {
    Ok(match what {
        Generate::Man { dir } => write_man_pages(dir),
        Generate::Completions { shell, program } => print(&completions(*shell, program)),
        Generate::Reference => print(reference::markdown().as_bytes()),
    }?)
}

/// Writes to standard output. A full disk is an error, because the output is usually redirected to
/// a file that gets installed.
fn print(bytes: &[u8]) -> Result<(), Problem> {
    match io::stdout().write_all(bytes).and_then(|()| io::stdout().flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written.context("could not write to standard output"),
    }
}

fn completions(shell: Shell, program: &str) -> Vec<u8> {
    let mut command = if program == "surus" { help::command() } else { help::ctl_command(program) };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, program, &mut script);
    script
}

fn write_man_pages(dir: &Path) -> Result<(), Problem> {
    fs::create_dir_all(dir).context(format_args!("could not create {}", dir.display()))?;
    let mut surus = help::command().disable_help_subcommand(true);
    surus.build();
    for (name, command) in help::walk(&surus, "surus") {
        let title = name.replace(' ', "-");
        write_man_page(dir, &title, command, command, examples::of(&name))?;
        if name == "surus ctl" {
            // The list of subcommands refers to the pages of `surus ctl`.
            let alias = command.clone().display_name("surusctl").bin_name("surusctl");
            let examples = examples::of(&name).replace("surus ctl", "surusctl");
            write_man_page(dir, "surusctl", &alias, command, &examples)?;
        }
    }
    Ok(())
}

/// Writes the page of `command`, with references to the pages of the subcommands of `parent`.
fn write_man_page(
    dir: &Path,
    title: &str,
    command: &Command,
    parent: &Command,
    examples: &str,
) -> Result<(), Problem> {
    // The date is left blank, so that builds are reproducible. An empty string would shift the
    // following fields.
    let man = Man::new(command.clone()).title(title.to_uppercase()).date("\"\"");
    let man = man.source(SOURCE).manual("Surus Manual");
    let render = || -> io::Result<String> {
        let mut page = Vec::new();
        man.render_title(&mut page)?;
        // Hyphenation and justification would distort option names and paths.
        page.extend(b".nh\n.ad l\n");
        man.render_name_section(&mut page)?;
        man.render_synopsis_section(&mut page)?;
        man.render_description_section(&mut page)?;
        man.render_options_section(&mut page)?;
        if parent.has_subcommands() {
            Man::new(parent.clone()).render_subcommands_section(&mut page)?;
        }
        closing_sections(title, examples).to_writer(&mut page)?;
        Ok(escape_unicode(&String::from_utf8_lossy(&page)))
    };
    let path = dir.join(format!("{title}.1"));
    let written = render().and_then(|page| fs::write(&path, page));
    written.context(format_args!("could not write {}", path.display()))
}

/// Replaces non-ASCII characters with roff escapes, because troff does not read UTF-8.
fn escape_unicode(page: &str) -> String {
    let escape = |c: char| match c.is_ascii() {
        true => c.to_string(),
        false => format!("\\[u{:04X}]", u32::from(c)),
    };
    page.chars().map(escape).collect()
}

fn closing_sections(title: &str, examples: &str) -> Roff {
    let mut roff = Roff::new();
    roff.control("SH", ["EXAMPLES"]).control("nf", []);
    for line in examples.lines() {
        roff.text([roman(line)]);
    }
    roff.control("fi", []);
    if matches!(title, "surus" | "surusctl") {
        roff.control("SH", ["FILES"]).control("TP", []);
        roff.text([roman("/etc/surus/surus.yml")]).text([roman(FILES)]);
    }
    if title != "surus" {
        roff.control("SH", ["SEE ALSO"]).text([roman("surus(1)")]);
    }
    roff
}

//! Tests the command tree, its examples, and the commands that the documents show.
use std::fs;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;

use super::*;

fn parse_words(words: &[String]) -> Result<Task, clap::Error> {
    parse(words.iter().map(OsString::from).collect())
}

fn parse_line(line: &str) -> Result<Task, clap::Error> {
    parse(line.split(' ').map(OsString::from).collect())
}

/// Returns the arguments of every `surus` command in one line of shell code.
fn invocations(line: &str) -> Vec<Vec<String>> {
    let substitutions = ["$(", "<("].into_iter().flat_map(|start| line.split(start).skip(1));
    let mut found: Vec<_> = substitutions
        .filter_map(|rest| rest.split_once(')'))
        .flat_map(|it| invocations(it.0))
        .collect();
    if !line.contains("surus") {
        return found;
    }
    let words = shlex::split(&line.replace("; ", " ; "));
    let words = words.unwrap_or_else(|| panic!("unbalanced quotes in: {line}"));
    let ends_command = |word: &String| {
        ["|", "||", "&&", ";", "&"].contains(&word.as_str())
            || word.trim_start_matches('2').starts_with(['<', '>'])
    };
    for mut command in words.split(ends_command) {
        while let [first, rest @ ..] = command {
            command = match first.rsplit('/').next().unwrap_or_default() {
                "sudo" | "do" | "if" | "then" | "until" | "while" | "!" | "exec" => rest,
                "-u" | "ssh" => rest.get(1..).unwrap_or_default(),
                _ if first.contains('=') && !first.contains("$(") => rest,
                program => {
                    match program {
                        "surus" => found.push(rest.to_vec()),
                        "surusctl" => found.push([&["ctl".to_owned()], rest].concat()),
                        _ => {}
                    }
                    break;
                }
            };
        }
    }
    found
}

/// Returns the arguments of every `surus` command in a block of shell code. If the block has
/// prompts, its other lines are output.
fn invocations_in_block(block: &str) -> Vec<Vec<String>> {
    let block = block.replace("\\\n", " ");
    let lines = || block.lines().map(str::trim);
    let prompted: Vec<&str> = lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    let commands = if prompted.is_empty() { lines().collect() } else { prompted };
    // Other lines can be output or SQL, with quotes that a shell would not accept.
    let is_shell = |line: &&str| {
        shlex::split(line).is_some() || line.trim_start_matches("sudo ").starts_with("surus ")
    };
    commands.into_iter().filter(is_shell).flat_map(invocations).collect()
}

/// Returns the commands in the code blocks of a page, and the `surus ctl` commands in its text.
fn invocations_in_page(page: &str) -> Vec<Vec<String>> {
    let names: Vec<String> =
        help::walk(&help::command(), "surus").into_iter().map(|(name, _)| name).collect();
    let mut found = Vec::new();
    for (index, part) in page.split("```").enumerate() {
        if index % 2 == 1 {
            let (language, block) = part.split_once('\n').unwrap_or_default();
            if ["", "sh", "bash", "shell", "console"].contains(&language) || block.contains("$ ") {
                found.extend(invocations_in_block(block));
            }
            continue;
        }
        for paragraph in part.split("\n\n") {
            if paragraph.lines().all(|line| line.starts_with("    ")) && !paragraph.contains('`') {
                found.extend(invocations_in_block(paragraph));
            }
            for span in paragraph.split('`').skip(1).step_by(2) {
                let span = span.split_whitespace().collect::<Vec<_>>().join(" ");
                // The text may mention a command by its name alone.
                let name = span.trim_start_matches("sudo ").trim_end_matches(" -c FILE");
                if span.contains("surus ctl ") && !names.iter().any(|known| known == name) {
                    found.extend(invocations(&span));
                }
            }
        }
    }
    found
}

fn markdown_files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("the directory exists").flatten();
    let below = |path: PathBuf| if path.is_dir() { markdown_files(&path) } else { vec![path] };
    let files = entries.flat_map(|entry| below(entry.path()));
    files.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect()
}

/// Returns the usage error of a command line, if there is one.
fn usage_error(words: &[String]) -> Option<String> {
    if !cfg!(feature = "sim") && words.first().is_some_and(|it| it == "sim" || it == "what-if") {
        return None;
    }
    let error = parse_words(words).err()?;
    let is_answer = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    let text = error.to_string();
    let reason = text.split("\n\n").next().unwrap_or_default();
    (!is_answer).then(|| format!("surus {}: {reason}", words.join(" ")))
}

#[test]
fn command_tree_is_consistent() {
    help::command().debug_assert();
}

#[test]
fn every_command_has_an_example_of_itself() {
    let surus = help::command();
    for (name, _) in help::walk(&surus, "surus") {
        let is_of_command = |words: &Vec<String>| {
            let mut words = words.iter();
            name.split(' ').skip(1).all(|part| words.any(|word| word == part))
        };
        let examples = invocations_in_block(examples::of(&name));
        assert!(
            !examples.is_empty() && examples.iter().all(is_of_command),
            "add an example of `{name}` to src/cli/examples.txt"
        );
    }
}

#[test]
fn examples_parse_and_fit_a_narrow_terminal() {
    let surus = help::command();
    let commands = help::walk(&surus, "surus");
    for (name, text) in examples::all() {
        let exists = commands.iter().any(|(known, _)| known == name);
        assert!(exists || !cfg!(feature = "sim"), "`{name}` is not a command");
        assert!(text.starts_with("# "), "{name}: the example has no comment");
        assert!(text.lines().all(|line| line.len() <= 78), "{name}: a line is too long");
        for words in invocations_in_block(text) {
            assert_eq!(usage_error(&words), None);
        }
    }
}

/// A command copied from the documentation in an emergency must not fail with a usage error.
#[test]
fn documented_commands_parse() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (mut count, mut errors) = (0, Vec::new());
    for page in markdown_files(&root.join("docs")).into_iter().chain([root.join("README.md")]) {
        let commands = invocations_in_page(&fs::read_to_string(&page).expect("the page exists"));
        if !page.ends_with("reference/cli.md") {
            count += commands.len();
        }
        let failed = commands.iter().filter_map(|words| usage_error(words));
        errors.extend(failed.map(|error| format!("{}: {error}", page.display())));
    }
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
    assert!(count > 40, "only {count} commands were found");
}

#[test]
fn commands_are_found_in_pages() {
    let page = "Run `surus ctl a`, not `surus ctl flush`.\n\n    surus b # comment\n\n\
        ```console\n$ sudo -u postgres surus c \\\n  d | less\nsurus 0.3.0\n```\n\
        ```sh\nsystemctl start surus && A=1 surusctl e > f\nx=$(sudo surus g)\n```\n";
    let found: Vec<String> = invocations_in_page(page).iter().map(|it| it.join(" ")).collect();
    assert_eq!(found, ["ctl a", "b", "c d", "ctl e", "g"]);
}

#[test]
fn config_option_is_accepted_at_every_position() {
    let commands = "run,validate,from-patroni,doctor,dump,recover,rejoin,bootstrap plan,ctl list,\
                    ctl members check,ctl token list,ctl arbiter show";
    for command in commands.split(',') {
        let words: Vec<&str> = command.split(' ').collect();
        for position in 0..=words.len() {
            for option in ["-c f.yml", "-cf.yml", "--config-file f.yml", "--config-file=f.yml"] {
                let line = [&words[..position], &[option], &words[position..]].concat().join(" ");
                let found =
                    match parse_line(&line).unwrap_or_else(|error| panic!("{line}: {error}")) {
                        Task::Run(config)
                        | Task::Validate { config, .. }
                        | Task::Bootstrap { command: Bootstrap::Plan(config), .. } => {
                            format!("{config:?}")
                        }
                        Task::FromPatroni(args) => format!("{args:?}"),
                        Task::Doctor(args) => format!("{args:?}"),
                        Task::Dump(args) => format!("{args:?}"),
                        Task::Recover(args) => format!("{args:?}"),
                        Task::Rejoin(args) => format!("{args:?}"),
                        Task::Ctl(args) => format!("{args:?}"),
                        _ => panic!("{line}: unexpected command"),
                    };
                assert!(found.contains("config_file: Some(\"f.yml\")"), "{line}: {found}");
                assert!(!found.contains("cluster: Some"), "{line}: {found}");
            }
        }
    }
    for line in ["-c f.yml snapshot save s", "snapshot -c f.yml save s", "snapshot save s -c f.yml"]
    {
        let Ok(Task::Snapshot { option, .. }) = parse_line(line) else { panic!("{line}") };
        assert_eq!(option.find(), Ok("f.yml".into()));
    }
    assert!(parse_line("-c f.yml chart list").is_err(), "`chart` reads no configuration");
}

/// The daemon must set up signal handling, and PID 1 must reap orphans, wherever `-c` is given.
#[test]
fn run_is_recognized_after_config_option() {
    let starts =
        |line: &str| starts_daemon(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
    assert!(
        ["run", "run f.yml", "-c f.yml run", "--config-file=f.yml run"].into_iter().all(starts)
    );
    assert!(!["-c run", "-c run validate", "validate run", "-c"].into_iter().any(starts));
}

#[test]
fn command_of_ctl_is_suggested() {
    let text = parse_line("list").map(drop).expect_err("the command is unknown").to_string();
    assert!(text.contains("ctl list") && !text.contains("validate"), "{text}");
}

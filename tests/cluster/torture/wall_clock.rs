//! A simulated wall clock per node, which can jump while the node runs (`wall_clock.c`).
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::disk::{run, text};

/// Clock offsets in seconds: two seconds, a minute, an hour and ten days, in both directions.
const OFFSETS_S: [i64; 8] = [-864_000, -3_600, -60, -2, 2, 60, 3_600, 864_000];

/// Maps a seeded random number to one of the offsets.
pub fn offset_s(random: u64) -> i64 {
    OFFSETS_S[(random % OFFSETS_S.len() as u64) as usize]
}

pub struct WallClocks {
    library: PathBuf,
    files: Vec<PathBuf>,
}

impl WallClocks {
    /// Creates the clocks, all initially correct.
    ///
    /// # Errors
    /// Returns an error if there is no C compiler.
    pub fn make(nodes: usize, dir: &Path) -> Result<WallClocks, String> {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/torture/wall_clock.c");
        let library = dir.join("wall_clock.so");
        run("cc", &["-shared", "-fPIC", "-O1", "-o", text(&library), source])?;
        let files: Vec<PathBuf> = (0..nodes).map(|k| dir.join(format!("wall_clock{k}"))).collect();
        for file in &files {
            fs::write(file, 0_i64.to_ne_bytes()).map_err(|error| error.to_string())?;
        }
        Ok(WallClocks { library, files })
    }

    /// Returns the arguments that precede a node's daemon command.
    pub fn prefix(&self, k: usize) -> Vec<String> {
        vec![
            String::from("env"),
            format!("LD_PRELOAD={}", self.library.display()),
            format!("MOVED_CLOCK={}", self.files[k].display()),
        ]
    }

    /// Sets the offset of this node's clock from the machine's clock, in seconds.
    pub fn set(&self, k: usize, offset_s: i64) {
        // Write in place, because the processes have this file mapped.
        let file = File::options().write(true).open(&self.files[k]).expect("open the clock file");
        file.write_all_at(&offset_s.to_ne_bytes(), 0).expect("write the clock offset");
    }
}

#[test]
fn clock_jumps_under_running_process() {
    let dir = tempfile::tempdir().expect("a directory");
    let clocks = WallClocks::make(2, dir.path()).expect("a C compiler is installed");
    let args = clocks.prefix(1);
    let mut shell = Command::new(&args[0])
        .args(&args[1..])
        .args(["bash", "-c", "while read -r _; do printf '%(%s)T\\n'; done"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("bash");
    let mut input = shell.stdin.take().expect("piped");
    let mut output_lines = BufReader::new(shell.stdout.take().expect("piped")).lines();
    let mut read_clock = || -> i64 {
        writeln!(input).expect("the shell reads its input");
        output_lines.next().expect("the shell responds").expect("text").parse().expect("a number")
    };
    let correct = read_clock();
    clocks.set(0, 86_400);
    assert!((0..60).contains(&(read_clock() - correct)), "another node's offset has no effect");
    clocks.set(1, -864_000);
    assert!((-864_000..-863_940).contains(&(read_clock() - correct)));
    clocks.set(1, 0);
    assert!((0..60).contains(&(read_clock() - correct)));
    drop(input);
    shell.wait().expect("the shell exits");
}

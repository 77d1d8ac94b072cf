#!/usr/bin/env python3
"""Runs the manual's commands on real clusters, and compares their output with the pages. Needs root.

Times, WAL positions and identifiers may differ. The stories in this directory choose the lines that a page shows.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import backup_story
import cluster_story
from hosts import Lab
from pages import DOCS, Manual

Story = Callable[[Manual, Lab], None]


def run_story(story: Story, manual: Manual, lab: Lab) -> bool:
    """Returns whether the story reached its end."""
    try:
        story(manual, lab)
    except Exception:
        logs = [f"== Log of {host.name}\n" + "\n".join(host.log().splitlines()[-40:]) for host in lab.hosts]
        print(*logs, traceback.format_exc(), sep="\n", flush=True)
        return False
    return True


def report_differences(manual: Manual) -> bool:
    """Prints each excerpt that no longer matches, and returns whether there was one."""
    outdated = [command for command in manual.shown() if not command.matches()]
    for command in outdated:
        print(f"\ndocs/{command.page} shows this output of `{command.text}`:", *command.documented(), sep="\n    ")
        print("The command now prints:", *(command.actual or []), sep="\n    ")
    if outdated:
        print("\nIf the new output is right, run tests/manual/run.py --update, and read the text around each change.")
    return bool(outdated)


def run_stories(directory: Path, binary: Path, is_update: bool) -> bool:
    """Returns whether the pages are up to date afterwards."""
    manual = Manual(is_update)
    has_pgbackrest = "pgbackrest" not in os.environ.get("SURUS_WITHOUT", "").split(",")
    stories: dict[str, Story] = {"cluster": cluster_story.run}
    if has_pgbackrest:
        stories["backup"] = backup_story.run
    with ThreadPoolExecutor() as pool:
        runs = [pool.submit(run_story, story, manual, Lab(directory / name, binary)) for name, story in stories.items()]
    is_complete = all(run.result() for run in runs)
    unchecked = manual.unchecked() if is_complete and has_pgbackrest else []
    for command in unchecked:
        print(f"docs/{command.page}: no story checks the output of `{command.text}`")
    if is_update:
        manual.update()
    elif report_differences(manual):
        return False
    print(f"{len(manual.shown())} excerpts {'were written' if is_update else 'match'}.")
    return is_complete and not unchecked


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--update", action="store_true", help="write the output into the pages")
    parser.add_argument("--binary", type=Path, metavar="FILE", help="the program to test (default: a debug build)")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if os.geteuid() != 0:
        raise SystemExit("this test needs root")
    os.umask(0o022)
    if arguments.inside:
        sys.exit(0 if run_stories(arguments.inside, arguments.binary, arguments.update) else 1)
    binary = arguments.binary
    if not binary:
        subprocess.run(["cargo", "program", "--locked"], cwd=DOCS.parent, check=True)
        binary = DOCS.parent / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/surus"
    # When the script ends in these namespaces, the kernel removes every process, mount and network device in them.
    isolated = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    with tempfile.TemporaryDirectory(prefix="surus-manual-") as directory:
        command = [sys.executable, *sys.argv, f"--binary={binary.resolve()}", f"--inside={directory}"]
        sys.exit(subprocess.run([*isolated, *command], check=False).returncode)


if __name__ == "__main__":
    main()

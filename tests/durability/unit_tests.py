#!/usr/bin/env python3
"""Applies the rules to the unit tests of surus-host, which also run failures and rare steps.

A test prepares its files on its own thread, and the daemon's code changes files on blocking threads.
Those changes must be flushed by the time the test deletes something, such as its directory.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from check import CONVERSION, FLUSHES, Checker, load
from events import Actor, Event, Kind, joined

MODULES = (
    "operations::cutover::",
    "operations::data_directory::",
    "postgres::conf::files::",
    "postgres::datadir::",
    "postgres::provision::",
    "postgres::recovery::timelines::",
    "postgres::replication::logical_slots::",
    "postgres::restore::",
    "postgres::upgrade::",
    "postgres::wal::",
)
STRACE = ["strace", *Path(__file__).with_name("strace-options").read_text().split()]


def attributed(lines: list[str], root: str) -> Iterator[Event]:
    """Treats the test and its programs like a server, whose changes need no flush."""
    test = next(int(call.split()[-1]) for _, _, call in joined(lines) if call.startswith("clone"))
    for event in load(lines, {}, root):
        if (event.thread, event.kind) == (test, Kind.DELETE):
            yield replace(event, kind=Kind.RECORD, path=CONVERSION)
        is_blocking_thread = event.thread != test and event.actor == Actor.SURUS
        yield event if is_blocking_thread else replace(event, actor=Actor.SERVER)


def check(binary: str, test: str) -> tuple[int, list[str]]:
    """Returns the number of flushes and the violations. The test's result is judged by its own run."""
    with tempfile.TemporaryDirectory() as directory:
        root = os.path.realpath(directory)
        os.chmod(root, 0o1777)
        command = [*STRACE, f"--output={root}/trace", binary, "--exact", test]
        subprocess.run(command, env=os.environ | {"TMPDIR": root}, capture_output=True, check=False)
        events = list(attributed(Path(root, "trace").read_text(errors="replace").splitlines(), root))
    flushes = sum(event.kind in FLUSHES and event.actor == Actor.SURUS for event in events)
    return flushes, [f"{test}: {it}" for it in Checker(events, f"{root}/state", []).run()]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the binary of the unit tests")
    binary = parser.parse_args().binary
    listed = subprocess.run([binary, "--list"], capture_output=True, text=True, check=True).stdout
    tests = [line.removesuffix(": test") for line in listed.splitlines() if line.startswith(MODULES)]
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(lambda test: check(binary, test), tests))
    if not any(flushes for flushes, _ in results):
        sys.exit(f"no test of {binary} flushes a file on a blocking thread")
    violations = [violation for _, found in results for violation in found]
    for violation in violations:
        print(violation)
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())

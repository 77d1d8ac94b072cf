"""Measures the delta copy beside pg_basebackup and pgBackRest, and prints a Markdown table.

docs/dev/benchmarks.md has the method. A missed target is shown in the table; the exit code is 1
only if a program fails or a copy is wrong.
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import hosts
import servers
from cases import CASES, Benchmark
from dataset import MIB, PAGE_SIZE
from hosts import Failure, run
from report import HEADER, size_text, step

SIZE_MIN_MIB = 100
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/benchmark copy", description=__doc__)
    add = parser.add_argument
    add("cases", nargs="*", metavar="CASE", help=f"any of {', '.join(CASES)} (default: all)")
    add("--size", type=int, default=2048, metavar="MIB", help="size of the data (default: 2048)")
    files = "number of additional files in the case `files` (default: 100000)"
    add("--files", type=int, default=100_000, metavar="N", help=files)
    replayed = "share of the stale replica's data that it receives by replay (default: 50)"
    add("--replayed", type=int, default=50, metavar="PERCENT", help=replayed)
    directory = f"place for the data, which {hosts.OS_USER} can reach (default: /var/tmp)"
    add("--directory", type=Path, default=Path("/var/tmp"), metavar="DIR", help=directory)
    program = "the binary to measure (default: a release build of this repository)"
    add("--program", type=Path, required=True, metavar="SURUS_BINARY", help=program)
    options = parser.parse_intermixed_args()
    for name in options.cases:
        if name not in CASES:
            parser.error(f"unknown case {name}; the cases are {', '.join(CASES)}")
    if options.size < SIZE_MIN_MIB:
        parser.error(f"--size must be at least {SIZE_MIN_MIB}")
    if options.files < 1:
        parser.error("--files must be at least 1")
    if not 0 <= options.replayed <= 75:
        parser.error("--replayed must be between 0 and 75")
    options.cases = [name for name in CASES if name in options.cases or not options.cases]
    return options


def check_prerequisites(options: argparse.Namespace) -> None:
    if os.geteuid() != 0:
        raise Failure("creating network namespaces requires root")
    if not options.program.is_file():
        raise Failure(f"{options.program} is not a file; pass the surus binary to --program")
    # The primary, the stale replica and the target, and either the WAL of the load or the backups.
    needed = (options.size * 9 // 2 + 512) * MIB
    if "files" in options.cases:
        needed += 2 * options.files * PAGE_SIZE
    free = shutil.disk_usage(options.directory).free
    if free < needed:
        raise Failure(
            f"{options.directory} has {size_text(free)} of free disk space, but the benchmark "
            f"needs {size_text(needed)}; use --directory or a smaller --size"
        )


def set_stop_signals(*, ignored: bool) -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN if ignored else signal.default_int_handler)


def measure(options: argparse.Namespace, cleanup: ExitStack) -> None:
    programs = servers.find_programs()
    versions = f"PostgreSQL {servers.version(programs)}; {run('pgbackrest', 'version')}"
    directory = Path(tempfile.mkdtemp(prefix="surus-copy-", dir=options.directory.resolve()))
    cleanup.callback(hosts.remove_tree, directory)
    hosts.give_to_os_user(directory)
    source, remote = cleanup.enter_context(hosts.host()), cleanup.enter_context(hosts.host())
    hosts.connect(source, remote)
    primary = servers.Server(source, programs, directory / "primary", servers.PRIMARY_PORT)
    benchmark = Benchmark(primary, remote, options.program, options.files)
    benchmark.prepare(options.size * MIB, options.replayed / 100, options.cases)
    rows: list[str] = []
    try:
        for name in options.cases:
            rows.extend(CASES[name](benchmark))
    finally:
        # The completed rows are printed even if a later case fails.
        if rows:
            conditions = f"{size_text(benchmark.size)}; link of {hosts.LINK_MBIT} Mbit/s"
            print(f"{os.cpu_count()} cores; {versions}; {conditions}\n")
            print(HEADER, *rows, "", *benchmark.notes, sep="\n", flush=True)


def main() -> int:
    options = parse_options()
    set_stop_signals(ignored=False)
    with ExitStack() as cleanup:
        try:
            check_prerequisites(options)
            measure(options, cleanup)
        except (Failure, OSError) as failure:
            print(f"error: {failure}", file=sys.stderr)
            return 1
        except KeyboardInterrupt:
            return 130
        finally:
            set_stop_signals(ignored=True)
            step("cleaning up")
    return 0


if __name__ == "__main__":
    sys.exit(main())

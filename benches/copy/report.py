"""The rows of the Markdown table, and progress messages."""

import sys
import time

from dataset import MIB

HEADER = """\
| Measure | Delta copy | pg_basebackup | pgBackRest | Result | Target | Met |
|---|---|---|---|---|---|---|"""
MEMORY_MAX = 64 * MIB
START = time.monotonic()


def step(description: str) -> None:
    print(f"[{time.monotonic() - START:4.0f} s] {description}", file=sys.stderr, flush=True)


def size_text(size: int) -> str:
    return f"{size / 1024 / MIB:.1f} GiB" if size >= 1024 * MIB else f"{size / MIB:.0f} MiB"


def percent(share: float) -> str:
    return f"{share * 100:.1f} %"


def row(measure: str, values: list[str], result: str, target: str, is_met: bool) -> str:
    """Formats a row. `values` are in the order of the columns, and may omit the last programs."""
    cells = [measure, *[*values, "–", "–"][:3], result, target, "yes" if is_met else "**no**"]
    return f"| {' | '.join(cells)} |"


def memory_row(case: str, peak: int) -> str:
    value = f"{peak / MIB:.1f}"
    target = f"≤ {size_text(MEMORY_MAX)}"
    return row(f"Peak memory, {case} (MiB)", [value], f"{value} MiB", target, peak <= MEMORY_MAX)

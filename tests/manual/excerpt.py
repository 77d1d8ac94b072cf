"""Selects the lines of an output that a page shows, and compares two excerpts."""

import re
from collections.abc import Sequence

OMISSION = "..."
# Selects a whole table.
TABLE = r"^\+"

# What differs between two runs, and its replacement for a comparison. Surus chooses among equal members by their
# positions at that moment, so a member's name counts as an identifier.
VARYING = [
    (r"\d{8}-\d{6}F(?:_\d{8}-\d{6}[DI])?", "LABEL"),
    (r"(?<=^Backups: )\d+", "COUNT"),
    (r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d(?:[.,]\d+)?(?:\+00(?::00)?)?", "TIME"),
    (r"\b\d+(?:\.\d+)? (?:ms|s|min)\b", "DURATION"),
    (r"\b[0-9A-F]+/[0-9A-F]+\b", "LSN"),
    (r"\b\d+(?:\.\d+)? (?:bytes|B|kB|[KMG]iB)\b", "SIZE"),
    (r"(?<=OID )\d+|(?<=transaction )\d+|(?<=timeline-)[\da-f-]+", "ID"),
    (r"\b\d+(?= commits| events| simulated s| of pg\d's commits)", "COUNT"),
    # The results of a simulation.
    (r"DURATION to DURATION", "DURATION"),
    (r"\b\d+(?: to \d+)? of \d+(?: to \d+)?", "SHARE"),
    (r"\b(epoch|timeline|line)[ =]\d+", r"\1 NUMBER"),
    (r"#\d+|\d{7,}(?::\d+)?|\b[0-9a-f]{16,}", "ID"),
    (r"\bpg\d\b", "MEMBER"),
    (r"(?<=\| )\d+(?= \|)", "NUMBER"),
    (r"[-+]{3,}", "BORDER"),
]


class Heading(str):
    """A pattern that selects a line without the indented lines below it."""


class MissingLine(Exception):
    pass


def find(lines: Sequence[str], pattern: str, start: int = 0) -> int:
    for index in range(start, len(lines)):
        if re.search(pattern, lines[index]):
            return index
    raise MissingLine("\n".join([f"no line from line {start + 1} on matches {pattern!r}:", *lines]))


def indentation(line: str) -> int:
    return len(line) - len(line.lstrip())


def continues(first: str, line: str) -> bool:
    """Returns whether `line` belongs to the table or the entry that begins with `first`."""
    if first.startswith("+"):
        return line.startswith(("+", "|"))
    return indentation(line) > indentation(first)


def select(output: str, patterns: Sequence[str]) -> list[str]:
    """Returns the next line that matches each pattern, with its indented lines. No pattern selects everything."""
    lines = [line.rstrip() for line in output.splitlines()]
    if not patterns:
        return lines
    excerpt: list[str] = []
    end = 0
    for pattern in patterns:
        start = find(lines, pattern, end)
        skipped = lines[end:start]
        excerpt += [OMISSION] if any(skipped) else skipped
        end = start + 1
        while not isinstance(pattern, Heading) and end < len(lines) and continues(lines[start], lines[end]):
            end += 1
        excerpt += lines[start:end]
    return [*excerpt, OMISSION] if any(lines[end:]) else excerpt


def select_from_log(log: str, patterns: Sequence[str]) -> list[str]:
    """Returns the first line that matches each pattern, in the order of the log."""
    lines = log.splitlines()
    return [lines[index] for index in sorted(find(lines, pattern) for pattern in patterns)]


def comparable(excerpt: Sequence[str]) -> str:
    """Returns an excerpt without what varies. That includes its line breaks, and whether lines were omitted."""
    text = " ".join(word for line in excerpt if line != OMISSION for word in line.split())
    for pattern, replacement in VARYING:
        text = re.sub(pattern, replacement, text)
    return text

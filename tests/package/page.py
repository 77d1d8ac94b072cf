"""Extracts the commands from the `console` blocks of a page of the manual."""

import re
from dataclasses import dataclass
from pathlib import Path


@dataclass
class Command:
    section: str
    # The prompt: a host's name, `all`, `primary` or `replica`.
    where: str
    text: str


def of_section(page: Path, title: str) -> list[Command]:
    """Returns the commands of one section. A backslash continues a command on the next line."""
    section = page.read_text().partition(f"\n## {title}\n")[2].partition("\n## ")[0]
    lines = re.findall(r"^(\w+)\$ ((?:.*\\\n)*.*)$", section, re.MULTILINE)
    assert lines, f"{page}: the section {title!r} has no command"
    return [Command(title, where, text) for where, text in lines]


def commands(page: Path) -> list[Command]:
    """Returns the page's commands in order. A line of a block that has no prompt is output."""
    found: list[Command] = []
    for section in page.read_text().split("\n## ")[1:]:
        title = section.partition("\n")[0]
        for language, block in re.findall(r"^```(\w*)\n(.*?)^```$", section, re.MULTILINE | re.DOTALL):
            lines = re.findall(r"^(\w+)\$ (.*)$", block, re.MULTILINE)
            if language != "console" or not lines:
                raise ValueError(f"{page}: a block in section {title!r} has no command that can be tested")
            found += [Command(title, where, text) for where, text in lines]
    return found

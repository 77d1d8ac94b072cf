"""Runs the commands in the manual's `console` blocks, and compares or replaces the output that follows them."""

import re
import textwrap
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from excerpt import MissingLine, comparable, select, select_from_log
from hosts import TIMEOUT_S, Host

DOCS = Path(__file__).resolve().parents[2] / "docs"
# A command, and the lines up to the next command or the end of the block.
COMMAND = re.compile(
    r"^(?P<indent> *)\w*\$ (?P<text>(?:.*\\\n)*.*)\n(?P<output>(?:(?! *(?:\w*\$ |```)).*\n)*)", re.MULTILINE
)


@dataclass(eq=False)
class Command:
    page: str
    # The place in the page, with the groups of COMMAND.
    found: re.Match[str]
    text: str
    # The excerpt of this run, once the command has been shown.
    actual: list[str] | None = None

    def documented(self) -> list[str]:
        return [line.removeprefix(self.found["indent"]) for line in self.found["output"].splitlines()]

    def is_log(self) -> bool:
        return "journalctl" in self.text

    def record(self, output: str, patterns: Sequence[str]) -> None:
        self.actual = select_from_log(output, patterns) if self.is_log() else select(output, patterns)

    def matches(self) -> bool:
        if self.actual is None:
            return False
        if self.is_log():
            # Several threads write the log, so the order of its lines varies.
            return {comparable([line]) for line in self.actual} == {comparable([line]) for line in self.documented()}
        return comparable(self.actual) == comparable(self.documented())

    def using(self, pattern: str, value: str) -> "Command":
        """Replaces an argument that the reader takes from the situation, such as a time."""
        self.text, count = re.subn(pattern, value, self.text)
        assert count == 1, f"{self.page}: `{self.text}` has {count} matches of {pattern}"
        return self

    def show(self, host: Host, *patterns: str) -> str:
        """Runs a command that must succeed, and confirms its plan. Returns the whole output."""
        output = host.run(self.text, stdin="y\n")
        self.record(output, patterns)
        return output


class Manual:
    def __init__(self, is_update: bool) -> None:
        # The members learn of a change through gossip, so a report can lag. An update cannot know what to wait for.
        self.settling_s = 5 if is_update else 90
        self.started = time.monotonic()
        self.texts = {path.name: path.read_text() for path in DOCS.glob("*.md")}
        self.commands = [
            Command(page, found, found["text"]) for page, text in self.texts.items() for found in COMMAND.finditer(text)
        ]

    def command(self, page: str, heading: str, part: str) -> Command:
        """Returns the first command after a heading that contains `part`."""
        start = self.texts[page].index(f"# {heading}\n")
        print(f"{time.monotonic() - self.started:4.0f} s  {page}, {heading}: {part}", flush=True)
        following = (it for it in self.commands if it.page == page and it.found.start() > start)
        command = next((it for it in following if part in it.text), None)
        assert command, f"{page} has no command with `{part}` after the heading {heading!r}"
        return command

    def block(self, page: str, part: str) -> str:
        """Returns the first code block of a page that contains `part`."""
        blocks = self.texts[page].split("```")[1::2]
        block = next((it for it in blocks if part in it), None)
        assert block, f"{page} has no code block with `{part}`"
        return textwrap.dedent(block.partition("\n")[2].rstrip(" "))

    def report(self, command: Command, host: Host, *patterns: str, before: str = "") -> None:
        """Shows a command that changes nothing, when its output has settled. `before` prepares its input."""
        started = time.monotonic()
        while True:
            waited = time.monotonic() - started
            host.run(before)
            try:
                command.record(host.attempt(command.text).stdout, patterns)
                if command.matches() or waited > self.settling_s:
                    return
            except MissingLine:
                if waited > TIMEOUT_S:
                    raise
            time.sleep(2)

    def shown(self) -> list[Command]:
        return [command for command in self.commands if command.actual is not None]

    def unchecked(self) -> list[Command]:
        """Returns the `surus` commands that have output but were not run, on pages with other checked output."""
        pages = {command.page for command in self.shown()}
        with_output = [it for it in self.commands if it.page in pages and it.documented()]
        return [it for it in with_output if "surus " in it.text and it.actual is None]

    def update(self) -> None:
        """Writes the excerpts of this run into the pages."""
        for command in reversed(self.shown()):
            found, text = command.found, self.texts[command.page]
            output = textwrap.indent("\n".join([*(command.actual or []), ""]), found["indent"])
            self.texts[command.page] = f"{text[: found.start('text')]}{command.text}\n{output}{text[found.end() :]}"
        for page in {command.page for command in self.shown()}:
            (DOCS / page).write_text(self.texts[page])

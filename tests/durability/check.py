#!/usr/bin/env python3
"""Checks in the trace of one node that every change is flushed before anything relies on it.

Prints the violations and fails if there are any. The rules assume no more than POSIX does:

- Before a journal record of a finished operation, a change of a marker, or a server start, every earlier write, new
  name and deletion must have been flushed.
- A marker must have been flushed before the next change, and a new symlink before a file behind it.
- Before a rename, the file's contents must have been flushed, unless the data is marked as unfinished.
- Before a deletion, what the deleting thread has written must have been flushed, with the same exception.
- Before the acknowledgment of a commit, the database must have been flushed.

VOLATILE lists the exempt files. The writes of a running server are not checked.
"""

import argparse
import json
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from pathlib import Path

from disk import Change, Disk, is_within
from events import Actor, Event, Kind, parse

# The names that may be lost or may return, with everything below them.
VOLATILE = (
    # Logs, locks and probes.
    r"surus\.log|(postgresql|recent)\.log(\.1)?|audit\.jsonl|[^/]*\.surus-lock|surus\.disk",
    # Temporary names. A rename makes their contents count.
    r"\.[^/]*\.surus-[0-9a-f]+|xlogtemp\.[^/]*",
    # Descriptions of processes, which end with the power failure.
    r"guard\.pid|postmaster\.(held|promoted|pid|opts)|promote|current_logfiles|\.s\.PGSQL\.[^/]*",
    # Scratch space, which is recreated before each use.
    r"postgresql/(settings|delta-preview)|reserve|[^/]*\.upgrade-check",
    # The files that a server requests from restore_command, and then flushes itself.
    r"RECOVERY(XLOG|HISTORY)",
    # The databases have a rule of their own. sled recreates its snapshots from the file `db`.
    r"(log|journal)/(lock|snap\.[^/]*)",
)
IS_VOLATILE = re.compile(f"/({'|'.join(VOLATILE)})(/|$)")
IS_DATABASE = re.compile(r"/(log|journal)/(db|acknowledged)$")
UNFINISHED = ".surus-incomplete"
# The endings of the markers that rely on earlier changes when they are written or deleted.
MARKERS = {
    Kind.RENAME: (UNFINISHED, "/.surus-index"),
    Kind.DELETE: (UNFINISHED, "/surus_unlogged", "/surus_unlogged_at"),
}
# Nothing relies on the directories of an upgraded cluster until this operation is done.
IS_UPGRADE, CONVERSION = re.compile(r"\.upgrade-\d+(/|$)"), "cutover: done convert"
FLUSHES = (Kind.FSYNC, Kind.SYNCFS)


def is_marker(event: Event) -> bool:
    if event.kind not in MARKERS:
        return False
    is_control_file = event.program == "delta-copy" and event.path.endswith("/global/pg_control")
    return is_control_file or event.path.endswith(MARKERS[event.kind])


def is_deletion(event: Event) -> bool:
    """Includes marking WAL as archived, after which PostgreSQL deletes it."""
    return event.kind == Kind.DELETE or event.source.endswith(".ready")


def is_start(event: Event) -> bool:
    """Returns true if a server begins to use the member's data."""
    directory, name = os.path.split(event.path)
    is_lock = (event.actor, event.kind, name) == (Actor.SERVER, Kind.OPEN, "postmaster.pid")
    return is_lock and not IS_VOLATILE.search(directory) and not IS_UPGRADE.search(directory)


class Checker:
    def __init__(self, events: Iterable[Event], state_dir: str, mounts: list[str]) -> None:
        self.events = list(events)
        self.state_dir = state_dir
        self.disk = Disk(mounts)
        self.position = 0
        self.work: dict[str, str] = {}
        """The operation that each marker of an unfinished data directory names."""
        self.first_lines: dict[str, str] = {}
        self.last_marker: dict[int, str] = {}
        self.flushed_databases: set[str] = set()
        self.is_converted = False
        self.violations: dict[tuple[str, Event], str] = {}

    def run(self) -> list[str]:
        for self.position, event in enumerate(self.events):
            if event.kind == Kind.RECORD:
                self.is_converted |= event.path == CONVERSION
                self.require(f"the record `{event.path}`", self.unflushed())
            elif is_start(event):
                self.require("the start of the server", self.unflushed())
            else:
                self.step(self.disk.resolved(event))
        return list(self.violations.values())

    def step(self, event: Event) -> None:
        path, what = event.path, f"{event.kind.name.lower()} of {event.path}"
        if event.kind not in FLUSHES and (marker := self.last_marker.pop(event.thread, None)):
            self.require(what, self.unflushed(lambda it, _: it == marker))
        if event.kind in (Kind.OPEN, Kind.MKDIR, Kind.LINK) and event.actor == Actor.SURUS:
            self.require(what, self.links_to(path))
        if IS_DATABASE.search(path) and event.kind in (Kind.WRITE, Kind.FSYNC):
            self.step_database(event)
        elif is_marker(event):
            self.step_marker(event, what)
        else:
            if event.kind == Kind.WRITE and UNFINISHED in path:
                self.first_lines[path] = event.source.partition("\\n")[0]
            self.disk.apply(event)
            if event.kind in (Kind.RENAME, Kind.LINK, Kind.DELETE) and self.is_final(event):
                self.require(what, self.unflushed(lambda *it: self.is_relied_on(event, *it)))

    def step_marker(self, event: Event, what: str) -> None:
        self.disk.apply(event)
        self.last_marker[event.thread] = event.path
        before, after = self.work.pop(event.path, None), self.first_lines.get(event.source)
        if after is not None:
            self.work[event.path] = after
        # A marker that names the same operation again declares nothing about the data.
        is_repeated = after is not None and after == before
        changes = self.unflushed(lambda path, _: path == event.path or not is_repeated)
        self.require(what, (it for it in changes if it[2].event != event))

    def step_database(self, event: Event) -> None:
        directory, name = os.path.split(event.path)
        if (event.kind, name) == (Kind.FSYNC, "db"):
            self.flushed_databases.add(directory)
        elif (event.kind, name) == (Kind.WRITE, "acknowledged"):
            if f"{directory}/db" in self.disk.kinds and directory not in self.flushed_databases:
                self.require("its acknowledgment", [("commit to", f"{directory}/db", Change(event))])
            self.flushed_databases.discard(directory)

    def is_final(self, event: Event) -> bool:
        """Returns false for a change that the next attempt repeats or discards after a crash."""
        if event.actor != Actor.SURUS or IS_VOLATILE.search(event.path):
            return False
        is_unfinished = self.work or IS_UPGRADE.search(event.path)
        return not is_unfinished or is_within(event.path, self.state_dir)

    def is_relied_on(self, event: Event, path: str, change: Change) -> bool:
        if change.event == event or is_deletion(change.event) or change.is_deletion:
            return False
        return change.event.thread == event.thread if is_deletion(event) else is_within(path, event.path)

    def links_to(self, path: str) -> Iterator[tuple[str, str, Change]]:
        """Returns the unflushed symlinks without which nothing would find and delete `path`."""
        for link, target in self.disk.targets.items():
            change = self.disk.names.get(link)
            is_own = change and (change.event.actor, change.event.kind) == (Actor.SURUS, Kind.SYMLINK)
            if change and is_own and path.startswith(target + "/"):
                yield "creation of", link, change

    def unflushed(
        self, is_wanted: Callable[[str, Change], bool] = lambda *_: True
    ) -> Iterator[tuple[str, str, Change]]:
        for path, change in self.disk.contents.items():
            if is_wanted(path, change):
                yield "write to", path, change
        for path, change in self.disk.names.items():
            if is_wanted(path, change):
                yield "deletion of" if change.is_deletion else "creation of", path, change

    def require(self, what: str, changes: Iterable[tuple[str, str, Change]]) -> None:
        for kind, path, change in changes:
            key = (kind, change.event)
            if not (key in self.violations or self.is_exempt(path, change) or self.is_being_flushed(path, change)):
                self.violations[key] = (
                    f"{kind} {path} by {change.event.program} at {change.event.time:.6f} "
                    f"is not flushed before {what} at {self.events[self.position].time:.6f}"
                )

    def is_exempt(self, path: str, change: Change) -> bool:
        is_parent_of_upgrade = change.event.program == "initdb" and path.endswith("/.surus-aside")
        is_upgrade = is_parent_of_upgrade or bool(IS_UPGRADE.search(path))
        return bool(IS_VOLATILE.search(path)) or is_upgrade and not self.is_converted

    def is_being_flushed(self, path: str, change: Change) -> bool:
        """Returns true if a concurrent task is between a change and its flush."""
        if change.event.thread == self.events[self.position].thread:
            return False
        for position in range(self.position, len(self.events)):
            event = self.events[position]
            if event.thread == change.event.thread and event.kind != Kind.DELETE:
                return event.kind == Kind.FSYNC and is_within(path, event.path)
        return False


def records(journal: dict[str, list[dict[str, str]]]) -> Iterator[Event]:
    for flow, entries in journal.items():
        for entry in entries:
            if entry["cause"].startswith("done "):
                time = datetime.fromisoformat(entry["at_wall"]).timestamp()
                yield Event(time, 0, Actor.SURUS, "surus", Kind.RECORD, f"{flow}: {entry['cause']}")


def load(lines: Iterable[str], journal: dict[str, list[dict[str, str]]], root: str) -> list[Event]:
    """Returns the events in their order, without those that concern files outside `root`."""
    events = [it for it in parse(lines) if is_within(it.path, root)]
    return sorted([*events, *records(journal)], key=lambda event: event.time)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("root", help="the directory with all files of the node")
    parser.add_argument("--trace", type=Path, required=True, help="the output of strace")
    parser.add_argument("--journal", type=Path, required=True, help="each flow's records, in JSON")
    parser.add_argument("--state-dir", required=True, help="the value of raft.data_dir")
    parser.add_argument("--mount", action="append", default=[], help="a mount point below ROOT")
    args = parser.parse_args()
    with args.trace.open(errors="replace") as lines:
        events = load(lines, json.loads(args.journal.read_text()), args.root)
    has_records = any(event.kind == Kind.RECORD for event in events)
    if not (has_records and any(map(is_marker, events)) and any(map(is_start, events))):
        sys.exit(f"{args.trace}: expected a record, a marker and the start of a server")
    violations = Checker(events, args.state_dir, args.mount).run()
    for violation in violations:
        print(violation.replace(args.root + "/", ""))
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())

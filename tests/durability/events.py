"""Converts the output of strace to the events that change or flush files.

The trace must have been made with the options in the file `strace-options`.
"""

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum, auto

LINE = re.compile(r"(\d+) +([\d.]+) (?:<\.\.\. \w+ resumed>(.*)|(\w+\(.*))")
CALL = re.compile(r"(\w+)\((.*)\) += (\d+)(?:<(.*)>)?(?:\(deleted\))?")
UNFINISHED = re.compile(r" <(?:unfinished|pid changed to \d+) \.\.\.>$")
# A string, or a file descriptor with its path.
ARGUMENT = re.compile(r'"((?:[^"\\]|\\.)*)"|(?:\d+|AT_FDCWD)<([^>]*)>(\(deleted\))?')
# The position of the written file among the descriptors of each call.
WRITES = dict.fromkeys(("write", "writev", "pwrite64", "pwritev", "pwritev2", "sendfile"), 0)
WRITES |= {"ftruncate": 0, "fallocate": 0, "copy_file_range": 1, "splice": 1}


class Kind(Enum):
    OPEN = auto()
    """Creates a file unless it exists."""
    WRITE = auto()
    MKDIR = auto()
    LINK = auto()
    SYMLINK = auto()
    RENAME = auto()
    DELETE = auto()
    FSYNC = auto()
    SYNCFS = auto()
    RECORD = auto()
    """The journal records that an operation is done."""


class Actor(Enum):
    SURUS = auto()
    """The daemon or the delta copier."""
    TOOL = auto()
    """Any other program, including the servers that initdb and pg_upgrade start."""
    SERVER = auto()
    """A server that the daemon has started. Its WAL protects its writes."""


@dataclass(frozen=True)
class Event:
    time: float
    thread: int
    actor: Actor
    program: str
    kind: Kind
    path: str
    """The affected file, which may be reached through symlinks. The text of a record."""
    source: str = ""
    """The existing name for RENAME and LINK, the target for SYMLINK, the first bytes for WRITE."""


@dataclass(frozen=True)
class Process:
    actor: Actor
    program: str
    directory: str


def joined(lines: Iterable[str]) -> list[tuple[int, float, str]]:
    """Returns each call at the position where it began. strace splits concurrent calls."""
    calls: list[tuple[int, float, str]] = []
    waiting: dict[int, int] = {}
    for found in filter(None, map(LINE.match, lines)):
        thread = int(found[1])
        if found[4]:
            waiting[thread] = len(calls)
            calls.append((thread, float(found[2]), UNFINISHED.sub("", found[4])))
        elif thread in waiting:
            _, time, beginning = calls[waiting[thread]]
            calls[waiting[thread]] = (thread, time, beginning + found[3])
    return calls


def executed(process: Process, path: str, arguments: list[str]) -> Process:
    name = os.path.basename(path)
    if name == "setpriv" or name.startswith("surus") or path.startswith("/proc/"):
        name = "delta-copy" if "delta-copy" in arguments else "surus"
        return Process(Actor.SURUS, name, process.directory)
    is_server = name == "postgres" and process.actor != Actor.TOOL
    return Process(Actor.SERVER if is_server else Actor.TOOL, name, process.directory)


def effects(name: str, text: str, opened: str, directory: str) -> list[tuple[Kind, str, str]]:
    """Returns the kind, path and source of each event of a successful call."""
    descriptors, strings, paths, base = [], [], [], directory
    for found in ARGUMENT.finditer(text):
        if found[1] is None:
            base = "" if found[3] else found[2]
            descriptors.append(base)
        else:
            strings.append(found[1])
            paths.append(os.path.join(base, found[1]))
    if name in WRITES:
        return [(Kind.WRITE, descriptors[WRITES[name]], "".join(strings[:1]))]
    match re.sub(r"(?<!cre)at2?$", "", name):
        case "open" | "creat":
            created = [(Kind.OPEN, opened, "")] if "O_CREAT" in text or name == "creat" else []
            return created + ([(Kind.WRITE, opened, "")] if "O_TRUNC" in text else [])
        case "truncate":
            return [(Kind.WRITE, paths[0], "")]
        case "mkdir":
            return [(Kind.MKDIR, paths[0], "")]
        case "link":
            return [(Kind.LINK, paths[1], paths[0])]
        case "symlink":
            return [(Kind.SYMLINK, paths[1], strings[0])]
        case "rename":
            return [(Kind.RENAME, paths[1], paths[0])]
        case "unlink" | "rmdir":
            return [(Kind.DELETE, paths[0], "")]
        case "fsync" | "fdatasync":
            return [(Kind.FSYNC, descriptors[0], "")]
        case "syncfs":
            return [(Kind.SYNCFS, descriptors[0], "")]
    raise ValueError(f"unknown system call {name}({text})")


def parse(lines: Iterable[str]) -> Iterator[Event]:
    processes: dict[int, Process] = {}
    for thread, time, call in joined(lines):
        if not (found := CALL.fullmatch(call)):
            continue  # The call has failed.
        name, text, result, opened = found.groups("")
        if name in ("open", "openat") and "O_CREAT" not in text and "O_TRUNC" not in text:
            continue
        process = processes.setdefault(thread, Process(Actor.SURUS, "surus", "/"))
        if name in ("clone", "clone3", "fork", "vfork"):
            processes[int(result)] = process
        elif name in ("chdir", "fchdir"):
            [(string, descriptor, _)] = ARGUMENT.findall(text)
            directory = os.path.join(process.directory, string or descriptor)
            processes[thread] = Process(process.actor, process.program, directory)
        elif name == "execve":
            path, *arguments = (string for string, _, _ in ARGUMENT.findall(text))
            processes[thread] = executed(process, path, arguments)
        else:
            for effect in effects(name, text, opened, process.directory):
                yield Event(time, thread, process.actor, process.program, *effect)

"""Tracks the changes that a power failure could undo.

The model assumes no more than POSIX does. A file's contents need a flush of that file, and a new,
renamed or deleted name needs a flush of its directory. syncfs flushes one file system.
"""

import os
from dataclasses import dataclass, replace
from typing import TypeVar

from events import Actor, Event, Kind

T = TypeVar("T")


@dataclass(frozen=True)
class Change:
    event: Event
    is_deletion: bool = False


def is_within(path: str, directory: str) -> bool:
    return path == directory or path.startswith(directory + "/")


def moved(by_path: dict[str, T], old: str, new: str) -> dict[str, T]:
    """Returns `by_path` after the directory `old` has been renamed."""
    return {
        new + path[len(old) :] if path.startswith(old + "/") else path: value
        for path, value in by_path.items()
    }


class Disk:
    def __init__(self, mounts: list[str]) -> None:
        self.mounts = sorted(mounts, key=len, reverse=True)
        self.kinds: dict[str, Kind] = {}
        """How each existing name was created. Names from before the trace are missing."""
        self.targets: dict[str, str] = {}
        self.contents: dict[str, Change] = {}
        self.names: dict[str, Change] = {}

    def real(self, path: str) -> str:
        """Resolves the symlinks in all components but the last."""
        *parents, name = path.rstrip("/").split("/")
        result = "/"
        for part in parents:
            result = os.path.normpath(os.path.join(result, part))
            while result in self.targets:
                result = self.real(os.path.join(os.path.dirname(result), self.targets[result]))
        return os.path.normpath(os.path.join(result, name))

    def resolved(self, event: Event) -> Event:
        has_source = event.kind in (Kind.RENAME, Kind.LINK)
        source = self.real(event.source) if has_source else event.source
        return replace(event, path=self.real(event.path), source=source)

    def mount_of(self, path: str) -> str:
        return next((mount for mount in self.mounts if is_within(path, mount)), "/")

    def apply(self, event: Event) -> None:
        """Applies a resolved event."""
        path = event.path
        match event.kind:
            case Kind.WRITE if event.actor != Actor.SERVER:
                self.contents.setdefault(path, Change(event))
            case Kind.OPEN if path in self.kinds:
                pass
            case Kind.OPEN | Kind.MKDIR | Kind.SYMLINK | Kind.LINK:
                self.create(event, event.kind)
            case Kind.RENAME:
                self.rename(event)
            case Kind.DELETE:
                self.delete(event, path)
            case Kind.FSYNC:
                self.contents.pop(path, None)
                if self.kinds.get(path, Kind.MKDIR) == Kind.MKDIR:
                    for name in [it for it in self.names if it.rpartition("/")[0] == path]:
                        del self.names[name]
            case Kind.SYNCFS:
                for changes in (self.contents, self.names):
                    for name in [it for it in changes if self.mount_of(it) == self.mount_of(path)]:
                        del changes[name]

    def create(self, event: Event, kind: Kind) -> None:
        self.kinds[event.path] = kind
        if event.kind == Kind.SYMLINK:
            self.targets[event.path] = event.source
        elif event.source in self.targets:
            self.targets[event.path] = self.targets[event.source]
        if event.actor != Actor.SERVER:
            self.names[event.path] = Change(event)
            if event.kind != Kind.SYMLINK and event.source in self.contents:
                self.contents[event.path] = self.contents[event.source]

    def rename(self, event: Event) -> None:
        old, new = event.source, event.path
        kind = self.kinds.get(old, Kind.MKDIR)
        self.contents.pop(new, None)
        self.targets.pop(new, None)
        self.create(event, kind)
        if kind == Kind.MKDIR:
            self.kinds, self.targets = moved(self.kinds, old, new), moved(self.targets, old, new)
            self.names, self.contents = moved(self.names, old, new), moved(self.contents, old, new)
        self.delete(event, old)

    def delete(self, event: Event, path: str) -> None:
        matters = event.actor != Actor.SERVER
        kind = self.kinds.pop(path, None)
        if kind in (Kind.MKDIR, None) and event.kind == Kind.DELETE:
            inside = [it for it in self.names if it.startswith(path + "/")]
            # The return of an empty directory is harmless, but that of its former entries is not.
            matters &= bool(inside) or kind is None
            for name in inside:
                del self.names[name]
        self.contents.pop(path, None)
        self.targets.pop(path, None)
        self.names.pop(path, None)
        if matters:
            self.names[path] = Change(event, is_deletion=True)

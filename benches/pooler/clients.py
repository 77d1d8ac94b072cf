"""Clients that commit small transactions in one thread, and record their errors and waits.

They speak the simple query protocol directly, which costs less CPU time than a driver.
"""

import asyncio
import itertools
import random
import struct
import time
from dataclasses import dataclass
from typing import Protocol

from lab import HOST

# The mean pause of a client between two transactions.
THINK_S = 0.4
STARTUP = struct.pack("!i", 3 << 16) + b"user\0postgres\0database\0postgres\0\0"


class ServerError(Exception):
    """An ErrorResponse message."""


ERRORS = (OSError, EOFError, ServerError)


class Connection:
    """A session with trust authentication."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    @classmethod
    async def open(cls, port: int) -> "Connection":
        connection = cls(*await asyncio.open_connection(HOST, port))
        await connection.exchange(b"", STARTUP)
        return connection

    async def query(self, statements: str) -> None:
        await self.exchange(b"Q", statements.encode() + b"\0")

    async def exchange(self, kind: bytes, body: bytes) -> None:
        """Sends a message and waits for ReadyForQuery. Any error closes the connection."""
        try:
            self.writer.write(kind + struct.pack("!i", len(body) + 4) + body)
            while True:
                kind, length = struct.unpack("!ci", await self.reader.readexactly(5))
                body = await self.reader.readexactly(length - 4)
                if kind == b"E":
                    raise ServerError(body.decode(errors="replace"))
                if kind == b"Z":
                    return
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        self.writer.close()


class Route(Protocol):
    async def port(self, client: int, *, after_error: bool) -> int:
        """Returns the port to which a client connects."""


class Proxies:
    """Distributes the clients evenly over fixed ports."""

    def __init__(self, ports: list[int]) -> None:
        self.ports = ports

    async def port(self, client: int, *, after_error: bool) -> int:
        if after_error:
            await asyncio.sleep(random.uniform(0.05, 0.25))
        return self.ports[client % len(self.ports)]


class Direct:
    """Finds the primary once for all clients, whose own attempts would slow the switchover."""

    def __init__(self, ports: list[int]) -> None:
        self.ports = ports
        self.search: asyncio.Task[int] | None = None
        self.used: dict[int, asyncio.Task[int]] = {}

    async def port(self, client: int, *, after_error: bool) -> int:
        if self.search is None or (after_error and self.used.get(client) is self.search):
            self.search = asyncio.create_task(self.find_primary())
        self.used[client] = self.search
        return await self.search

    async def find_primary(self) -> int:
        while True:
            for port in self.ports:
                try:
                    connection = await Connection.open(port)
                    await connection.query("BEGIN READ WRITE; COMMIT")
                except ERRORS:
                    continue
                connection.close()
                return port
            await asyncio.sleep(0.01)


@dataclass
class Sample:
    """The clients' observations during one switchover. Times are in seconds."""

    # The number of transactions that failed at least once.
    errors: int = 0
    first_error: str = ""
    # The longest time from the first attempt of a transaction to its commit.
    wait: float = 0
    # The longest time in which no client committed.
    pause: float = 0


class Clients:
    def __init__(self, route: Route, count: int) -> None:
        self.route = route
        self.sample = Sample()
        self.acknowledged: set[int] = set()
        self.ids = itertools.count()
        self.last_commit = time.monotonic()
        self.committed_at = [0.0] * count
        self.is_stopping = False
        self.tasks = [asyncio.create_task(self.run(client)) for client in range(count)]

    async def run(self, client: int) -> None:
        connection: Connection | None = None
        while not self.is_stopping:
            await asyncio.sleep(random.uniform(0.5, 1.5) * THINK_S)
            started, has_failed = time.monotonic(), False
            while True:
                row = next(self.ids)
                try:
                    if connection is None:
                        port = await self.route.port(client, after_error=has_failed)
                        connection = await Connection.open(port)
                    await connection.query(f"BEGIN; INSERT INTO acknowledged VALUES ({row})")
                    await connection.query("COMMIT")
                    break
                except ERRORS as error:
                    self.sample.first_error = self.sample.first_error or repr(error)
                    connection, has_failed = None, True
            self.acknowledged.add(row)
            now, sample = time.monotonic(), self.sample
            sample.errors += has_failed
            sample.wait = max(sample.wait, now - started)
            sample.pause = max(sample.pause, now - self.last_commit)
            self.last_commit = self.committed_at[client] = now
        if connection:
            connection.close()

    async def take_sample(self, since: float) -> Sample:
        """Waits until every client has committed after `since`, and starts the next sample."""
        while min(self.committed_at) <= since:
            await asyncio.sleep(0.05)
        sample, self.sample = self.sample, Sample()
        return sample

    async def stop(self) -> None:
        self.is_stopping = True
        await asyncio.gather(*self.tasks)

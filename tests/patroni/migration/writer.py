"""Provides a client that commits rows on the primary and records every acknowledgement."""

import contextlib
import itertools
import threading
import time

import psycopg2
from lab import HOST, PASSWORD, Node, wait_until

INTERVAL_S = 0.01


class Writer:
    """Inserts a row every 10 ms until the process exits. libpq finds the primary."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        # The ID and the time of each acknowledged commit.
        self.commits: list[tuple[int, float]] = []
        self.errors: list[str] = []
        threading.Thread(target=self.write, daemon=True).start()

    def write(self) -> None:
        ids = itertools.count()
        while True:
            try:
                connection = psycopg2.connect(
                    host=",".join(HOST for _ in self.nodes),
                    port=",".join(str(node.port) for node in self.nodes),
                    user="postgres",
                    password=PASSWORD,
                    dbname="postgres",
                    target_session_attrs="read-write",
                )
                with contextlib.closing(connection):
                    connection.autocommit = True
                    cursor = connection.cursor()
                    for row in ids:
                        cursor.execute("INSERT INTO writes VALUES (%s)", [row])
                        self.commits.append((row, time.monotonic()))
                        time.sleep(INTERVAL_S)
            except psycopg2.Error as error:
                self.errors.append(str(error))
                time.sleep(10 * INTERVAL_S)

    def wait_for_commit(self) -> int:
        """Waits for a commit that starts after this call, and returns its position in `commits`."""
        position = len(self.commits) + 1
        wait_until("the writer commits", lambda: len(self.commits) > position)
        return position

    def acknowledged(self) -> set[int]:
        return {row for row, _ in self.commits[:]}

    def longest_pause(self, first: int) -> float:
        """Returns the longest time in seconds between two commits, from position `first` until now."""
        last = self.wait_for_commit()
        times = [at for _, at in self.commits[first : last + 1]]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

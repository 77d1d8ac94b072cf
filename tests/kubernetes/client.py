"""Clients of PostgreSQL that run outside the pods."""

import itertools
import os
import select
import subprocess
import threading
import time

# These settings detect a lost node within two seconds.
TIMEOUTS = "tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1 connect_timeout=2"
# A SYN to a lost node gets no response, and libpq's shortest timeout would add seconds to a measured pause.
CONNECT_S = 1.0


class SessionError(Exception):
    pass


class Session:
    """One connection, which psql keeps open."""

    def __init__(self, conninfo, password):
        command = ["psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", conninfo]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        self.psql = subprocess.Popen(command, env=os.environ | {"PGPASSWORD": password}, bufsize=0, **pipes)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.psql.kill()
        self.psql.communicate()

    def value(self, sql, seconds=60):
        """Runs a statement that returns one line."""
        try:
            self.psql.stdin.write(f"{sql};\n".encode())
        except BrokenPipeError:
            pass  # psql has exited, and its error is read below.
        if not select.select([self.psql.stdout], [], [], seconds)[0]:
            raise SessionError("timeout")
        line = self.psql.stdout.readline()
        if not line:
            raise SessionError(self.psql.stderr.read().decode().partition("\n")[0])
        return line.decode().strip()


class Writer(threading.Thread):
    """Commits a row every 20 ms, and connects again after an error."""

    def __init__(self, conninfo, password, first):
        super().__init__(daemon=True)
        self.login = (f"{conninfo} {TIMEOUTS}", password)
        self.numbers = itertools.count(first)
        # The time of each acknowledgment, by row.
        self.acknowledged = {}
        self.errors = []
        self.is_stopping = False

    def run(self):
        while not self.is_stopping:
            try:
                with Session(*self.login) as session:
                    session.value("SELECT 1", CONNECT_S)
                    while not self.is_stopping:
                        number = next(self.numbers)
                        session.value(f"INSERT INTO writes VALUES ({number}) RETURNING id", 600)
                        self.acknowledged[number] = time.monotonic()
                        time.sleep(0.02)
            except SessionError as error:
                self.errors.append(str(error))
                time.sleep(0.05)

    def longest_pause(self):
        return max(later - earlier for earlier, later in itertools.pairwise(list(self.acknowledged.values())))

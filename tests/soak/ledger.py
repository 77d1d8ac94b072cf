"""Tries to commit numbered rows on both sites at all times, and records which rows must exist."""

import contextlib
import itertools
import subprocess
import threading

from deployment import PASSWORD
from sites import Site, Sites, wait_for

COMMIT_INTERVAL_S = 0.2
RECONNECT_DELAY_S = 2
# The timeouts end a session whose server has lost power.
OPTIONS = (
    f"user=app password={PASSWORD} dbname=postgres target_session_attrs=read-write "
    "connect_timeout=3 keepalives_idle=5 keepalives_interval=5 tcp_user_timeout=15000"
)


class Ledger:
    """Runs one client for each site. If the wrong site accepts a write, that row is later reported as lost."""

    def __init__(self, sites: Sites) -> None:
        self.app_pid = sites.app.init_pid()
        self.psql = sites.app.run("ls /usr/lib/postgresql/*/bin/psql")
        self.numbers = itertools.count(1)
        self.acknowledged: dict[Site, list[int]] = {sites.a: [], sites.b: []}
        # The acknowledged rows that an event may have lost, and those that it must have discarded.
        self.at_risk: set[int] = set()
        self.discarded: set[int] = set()
        self.stopping = threading.Event()
        self.clients = [threading.Thread(target=self.write, args=[site], daemon=True) for site in self.acknowledged]
        for client in self.clients:
            client.start()

    def write(self, site: Site) -> None:
        while not self.stopping.wait(RECONNECT_DELAY_S):
            command = ["nsenter", "--mount", "--net", f"--target={self.app_pid}", self.psql]
            command += ["-XAtq", "--set=ON_ERROR_STOP=1", f"host={site.addresses} {OPTIONS}"]
            pipe = subprocess.PIPE
            with (
                contextlib.suppress(BrokenPipeError),
                subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True) as session,
            ):
                assert session.stdin and session.stdout
                while not self.stopping.wait(COMMIT_INTERVAL_S):
                    number = next(self.numbers)
                    print(f"INSERT INTO ledger VALUES ({number});\n\\echo committed", file=session.stdin, flush=True)
                    if session.stdout.readline() != "committed\n":
                        break
                    self.acknowledged[site].append(number)

    def stop(self) -> None:
        self.stopping.set()
        for client in self.clients:
            client.join(timeout=30)

    def since(self, site: Site, number: int) -> list[int]:
        """Returns the later rows that the site has acknowledged."""
        return [row for row in self.acknowledged[site] if row > number]

    def commit(self, site: Site) -> int:
        """Waits for a commit on the site that begins after this call, and returns its row."""
        now = next(self.numbers)
        wait_for(f"{site.scope} acknowledges a commit", lambda: self.since(site, now))
        return self.acknowledged[site][-1]

    def faults(self, rows: set[int], last: int) -> list[str]:
        """Compares a server's rows with the commits up to the row `last`."""
        acknowledged = {row for site in self.acknowledged.values() for row in site if row <= last}
        wrong = {
            "lacks acknowledged rows": acknowledged - self.at_risk - self.discarded - rows,
            "has discarded rows": rows & self.discarded,
        }
        return [f"{fault}: {len(found)} from {min(found)} to {max(found)}" for fault, found in wrong.items() if found]

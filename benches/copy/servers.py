"""The PostgreSQL servers of the benchmark."""

import shutil
from dataclasses import dataclass
from pathlib import Path

from hosts import Argument, Failure, Host, run, wait_until

SUPERUSER = "postgres"
PRIMARY_PORT = 5432
STANDBY_PORT = 5433
# The table hash uses hash_record_extended(), which PostgreSQL 14 introduced.
VERSION_MIN = 14

# Only the benchmark causes checkpoints and vacuums, so that every run has the same pages.
# System V shared memory disappears with the host's IPC namespace, even after SIGKILL.
SETTINGS = """
listen_addresses = '*'
dynamic_shared_memory_type = sysv
autovacuum = off
checkpoint_timeout = 1d
max_wal_size = 1TB
wal_recycle = off
archive_mode = on
archive_command = 'true'
"""


def find_programs() -> Path:
    """Returns the directory of the `postgres` in PATH, or else of Debian's newest version."""
    in_path = shutil.which("postgres")
    installed = sorted(Path("/usr/lib/postgresql").glob("[1-9][0-9]/bin/postgres"))
    if not in_path and not installed:
        raise Failure("could not find PostgreSQL; add the directory of `postgres` to PATH")
    postgres = Path(in_path).resolve() if in_path else installed[-1]
    if int(version(postgres.parent).split(".")[0]) < VERSION_MIN:
        raise Failure(f"{postgres} is too old; put PostgreSQL {VERSION_MIN} or later in PATH")
    return postgres.parent


def version(programs: Path) -> str:
    return run(programs / "postgres", "--version").split()[2]


@dataclass(frozen=True)
class Server:
    """A data directory on a host. Its socket and its log are in the parent directory."""

    host: Host
    programs: Path
    data_dir: Path
    port: int

    def psql(self) -> list[Argument]:
        login = [f"--host={self.data_dir.parent}", f"--port={self.port}", f"--username={SUPERUSER}"]
        return [self.programs / "psql", "-XAtq", "--set=ON_ERROR_STOP=1", *login, "postgres"]

    def sql(self, statements: str) -> str:
        return self.host.run(*self.psql(), stdin=statements)

    def control_data(self) -> dict[str, str]:
        lines = self.host.run(self.programs / "pg_controldata", self.data_dir).splitlines()
        return {key: value.strip() for key, _, value in (line.partition(":") for line in lines)}

    def initialize(self) -> None:
        options = ["--data-checksums", "--auth=trust", "--encoding=UTF8", "--no-sync"]
        self.host.run(self.programs / "initdb", *options, f"--username={SUPERUSER}", self.data_dir)
        with (self.data_dir / "postgresql.conf").open("a") as file:
            file.write(f"{SETTINGS}unix_socket_directories = '{self.data_dir.parent}'\n")
        with (self.data_dir / "pg_hba.conf").open("a") as file:
            file.write("host all all samenet trust\nhost replication all samenet trust\n")

    def start(self, options: str = "") -> None:
        log = self.data_dir.with_suffix(".log")
        try:
            self.pg_ctl("start", f"--log={log}", f"--options=-p {self.port} {options}")
        except Failure as failure:
            raise Failure(f"{failure}\n{log.read_text()[-2000:]}") from failure

    def start_streaming(self, primary: "Server", address: str) -> None:
        """Starts a standby, and waits until it accepts connections and streams from `primary`."""
        self.host.run("touch", self.data_dir / "standby.signal")
        conninfo = f"host={address} port={primary.port} user={SUPERUSER} application_name=standby"
        self.start(f"-c primary_conninfo='{conninfo}'")
        wait_until("the standby streams", lambda: primary.standby_states() == "streaming")

    def standby_states(self) -> str:
        return self.sql("SELECT state FROM pg_stat_replication WHERE application_name = 'standby'")

    def stop_streaming(self, primary: "Server") -> None:
        self.pg_ctl("stop", "--mode=fast")
        wait_until("the WAL sender exits", lambda: not primary.standby_states())

    def wait_for_replay(self, primary: "Server") -> None:
        end = primary.sql("SELECT pg_current_wal_flush_lsn()")
        query = f"SELECT pg_last_wal_replay_lsn() >= '{end}'"
        wait_until("the standby has caught up", lambda: self.sql(query) == "t", interval=0.1)

    def pg_ctl(self, *arguments: str) -> None:
        pg_ctl = self.programs / "pg_ctl"
        self.host.run(pg_ctl, f"--pgdata={self.data_dir}", "--timeout=600", *arguments)

    def set_archive_command(self, command: str) -> None:
        self.sql(f"ALTER SYSTEM SET archive_command = '{command}'; SELECT pg_reload_conf()")
        wait_until("the server reloads", lambda: self.sql("SHOW archive_command") == command)

    def size(self) -> int:
        """Returns the size of all databases in bytes."""
        return int(self.sql("SELECT sum(pg_database_size(oid)) FROM pg_database"))

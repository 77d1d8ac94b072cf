"""The three programs that the benchmark compares. Each leaves a durable data directory."""

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from hosts import SOURCE_ADDRESS, Failure, give_to_os_user, run, wait_until
from servers import PRIMARY_PORT, SUPERUSER, Server

# The number of connections of the delta copy, and of pgBackRest's processes.
JOBS = 4
PAUSE_INTERVAL_SECONDS = 0.25


def base_backup(target: Server, address: str) -> None:
    login = [f"--host={address}", f"--port={PRIMARY_PORT}", f"--username={SUPERUSER}"]
    options = ["--checkpoint=fast", "--wal-method=stream", f"--pgdata={target.data_dir}"]
    target.host.run(target.programs / "pg_basebackup", *login, *options)


def baseline(target: Server) -> dict[str, object]:
    """Returns the copier's `Baseline` for a standby on timeline 1 that was shut down cleanly."""
    control = target.control_data()

    def lsn(key: str) -> int:
        high, low = control[key].split("/")
        return int(high, 16) << 32 | int(low, 16)

    return {
        "system_identifier": control["Database system identifier"],
        "catalog_version": control["Catalog version number"],
        "checksums": control["Data page checksum version"] != "0",
        "wal_log_hints": control["wal_log_hints setting"] == "on",
        "timeline": int(control["Latest checkpoint's TimeLineID"]),
        "history": [],
        "wal_end": max(lsn("Minimum recovery ending location"), lsn("Latest checkpoint location")),
        "bound": lsn("Latest checkpoint's REDO location"),
    }


class DeltaCopy:
    """Runs `surus delta-copy` with the request of src/pure/postgres/delta/protocol.rs."""

    def __init__(self, program: Path, directory: Path) -> None:
        # The OS user may be unable to reach the original.
        self.program = directory / "surus"
        shutil.copyfile(program, self.program)
        self.program.chmod(0o755)
        self.request = directory / "request.json"
        self.log = directory / "copier.log"
        self.usage = directory / "copier.usage"

    def start(self, target: Server, address: str, **fields: object) -> "subprocess.Popen[str]":
        source = {"host": address, "port": PRIMARY_PORT, "user": SUPERUSER}
        request = {"data_dir": str(target.data_dir), "source": source, "jobs": JOBS, **fields}
        self.request.write_text(json.dumps(request))
        give_to_os_user(self.request)
        # The peak memory of a direct child would include this process's memory before the exec.
        measure = ["time", "--format=%M %U %S", f"--output={self.usage}"]
        command = [str(self.program), "delta-copy", f"--request={self.request}"]
        return target.host.spawn(*measure, *command, log=self.log)

    def wait_for_success(self, copier: "subprocess.Popen[str]") -> None:
        copier.communicate()
        if copier.returncode != 0:
            raise Failure(f"the delta copy failed:\n{self.log.read_text()[-2000:]}")

    def copy(self, target: Server, address: str, **fields: object) -> None:
        self.wait_for_success(self.start(target, address, **fields))

    def copy_with_pauses(self, target: Server, address: str, action: Callable[[], None]) -> None:
        """Runs a copy, and suspends it at short intervals to call `action`."""
        copier = self.start(target, address)
        while True:
            with suppress(subprocess.TimeoutExpired):
                copier.wait(PAUSE_INTERVAL_SECONDS)
                break
            os.killpg(copier.pid, signal.SIGSTOP)
            action()
            os.killpg(copier.pid, signal.SIGCONT)
        self.wait_for_success(copier)

    def refresh(self, target: Server, address: str) -> None:
        self.copy(target, address, baseline=baseline(target))

    def copy_until(
        self, target: Server, address: str, max_rate: int, is_due: Callable[[], bool]
    ) -> None:
        """Starts a copy and sends it SIGKILL as soon as `is_due` returns true."""
        copier = self.start(target, address, max_rate=max_rate)
        wait_until("the copy is due", lambda: is_due() or copier.poll() is not None, interval=0.002)
        if copier.poll() is not None:
            raise Failure(f"the delta copy ended before SIGKILL:\n{self.log.read_text()[-2000:]}")
        os.killpg(copier.pid, signal.SIGKILL)
        copier.communicate()

    def peak_memory(self) -> int:
        """Returns the maximum resident set size of the last complete copy, in bytes."""
        return int(self.usage.read_text().split()[0]) * 1024

    def cpu_seconds(self) -> float:
        """Returns the CPU time of the last complete copy, without that of the source."""
        return sum(map(float, self.usage.read_text().split()[1:]))

    def reported_bytes(self, counter: str) -> int:
        """Returns a counter from the last progress report."""
        reports = [line for line in self.log.read_text().splitlines() if line.startswith("{")]
        return int(json.loads(reports[-1])[counter])


class PgBackRest:
    """A repository on the primary's host, which another host reaches through the TLS server."""

    def __init__(self, primary: Server, target_dir: Path) -> None:
        self.primary = primary
        self.directory = primary.data_dir.with_name("pgbackrest")
        self.has_block_incremental = "--repo-block " in run("pgbackrest", "help", "backup")
        # Block incremental backups are a beta feature in the first version that has them.
        self.needs_beta = run("pgbackrest", "version").endswith(" 2.45")
        primary.host.run("mkdir", self.directory, self.directory / "conf.d")
        # One self-signed certificate identifies the server and the client.
        key, certificate = self.directory / "key.pem", self.directory / "certificate.pem"
        request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1"
        subject = f"/CN={SOURCE_ADDRESS}"
        primary.host.run(*request.split(), "-subj", subject, "-keyout", key, "-out", certificate)
        self.server = self.configure(
            "server",
            f"""
            repo1-path={self.directory}/repository
            repo1-retention-full=1
            repo1-bundle=y
            {"repo1-block=y" if self.has_block_incremental else ""}
            compress-type=zst
            start-fast=y
            tls-server-address={SOURCE_ADDRESS}
            tls-server-auth={SOURCE_ADDRESS}=main
            tls-server-ca-file={certificate}
            tls-server-cert-file={certificate}
            tls-server-key-file={key}
            [main]
            pg1-path={primary.data_dir}
            pg1-port={primary.port}
            pg1-socket-path={primary.data_dir.parent}
            """,
        )
        self.client = self.configure(
            "client",
            f"""
            repo1-host={SOURCE_ADDRESS}
            repo1-host-type=tls
            repo1-host-config={self.directory}/server.conf
            repo1-host-config-include-path={self.directory}/conf.d
            repo1-host-ca-file={certificate}
            repo1-host-cert-file={certificate}
            repo1-host-key-file={key}
            [main]
            pg1-path={target_dir}
            """,
        )

    def configure(self, name: str, settings: str) -> list[str]:
        """Writes a configuration file and returns the command that uses it."""
        common = f"""[global]
            process-max={JOBS}
            {"beta=y" if self.needs_beta else ""}
            log-level-file=off
            lock-path={self.directory}/{name}-lock
            spool-path={self.directory}/{name}-spool"""
        path = self.directory / f"{name}.conf"
        path.write_text("".join(f"{line.strip()}\n" for line in (common + settings).splitlines()))
        give_to_os_user(path)
        return ["pgbackrest", f"--config={path}", f"--config-include-path={self.directory}/conf.d"]

    def start(self) -> None:
        """Starts the TLS server and WAL archiving."""
        self.primary.host.spawn(*self.server, "server", log=self.directory / "server.log")
        self.primary.host.run(*self.server, "--stanza=main", "stanza-create")
        self.primary.set_archive_command(" ".join(self.server) + " --stanza=main archive-push %p")

    def back_up(self, kind: str) -> None:
        self.primary.host.run(*self.server, "--stanza=main", f"--type={kind}", "backup")

    def restore(self, target: Server, _address: str) -> None:
        target.host.run(*self.client, "--stanza=main", "--delta", "--type=standby", "restore")

    def remove(self) -> None:
        """Stops WAL archiving and frees the disk space of the backups."""
        self.primary.set_archive_command("true")
        shutil.rmtree(self.directory / "repository/backup")

"""The measurements. Each case yields its rows of the table."""

import math
import os
import statistics
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import dataset
from copiers import DeltaCopy, PgBackRest, base_backup
from dataset import MIB
from hosts import LINK, SOURCE_ADDRESS, Failure, Host, remove_tree, run, wait_until
from report import memory_row, percent, row, size_text, step
from servers import STANDBY_PORT, Server

LOOPBACK = "127.0.0.1"
CHANGED_SHARE = 0.02
INTERRUPTED_SHARE = 0.9
EMPTY_TARGET_RUNS = 3

# Fills a data directory from the primary at the given address.
Copier = Callable[[Server, str], None]


@dataclass(frozen=True)
class Cost:
    seconds: float
    traffic: int


class Benchmark:
    """A primary, its stale replica, and one target directory that every copy reuses."""

    def __init__(self, primary: Server, remote: Host, program: Path, file_count: int) -> None:
        directory = primary.data_dir.parent
        self.primary = primary
        self.stale = replace(primary, data_dir=directory / "stale", port=STANDBY_PORT)
        self.local_target = replace(self.stale, data_dir=directory / "target")
        self.remote_target = replace(self.local_target, host=remote)
        self.delta = DeltaCopy(program, directory)
        self.repository: PgBackRest | None = None
        self.file_count = file_count
        self.size = 0
        self.table_hash = ""
        # Sentences about the measured conditions, which are printed below the table.
        self.notes: list[str] = []

    def prepare(self, size: int, replayed_share: float, cases: list[str]) -> None:
        step(f"loading {size_text(size)}")
        self.primary.initialize()
        self.primary.start()
        loader = dataset.Loader(self.primary)
        needs_replica = "stale" in cases or "tenfold" in cases
        if needs_replica:
            self.load_with_replica(loader, size, replayed_share)
        else:
            loader.grow_to(size)
        if "stale" in cases:
            step("taking pgBackRest's full backup")
            self.repository = PgBackRest(self.primary, self.remote_target.data_dir)
            self.repository.start()
            self.repository.back_up("full")
        dataset.change_pages(self.primary, CHANGED_SHARE)
        # The scan also sets the hint bits of the changed pages, which then stay as they are.
        self.table_hash = dataset.table_hash(self.primary)
        self.primary.sql("CHECKPOINT")
        self.size = self.primary.size()
        if needs_replica:
            self.check_changed_share(replayed_share)

    def load_with_replica(self, loader: dataset.Loader, size: int, replayed_share: float) -> None:
        loader.grow_to(round(size * (1 - replayed_share)))
        base_backup(self.stale, LOOPBACK)
        self.stale.start_streaming(self.primary, LOOPBACK)
        step("loading the part that the replica replays")
        loader.grow_to(size)
        # The first checkpoint would remove WAL that a lagging replica still needs.
        self.stale.wait_for_replay(self.primary)
        self.primary.sql("CHECKPOINT")
        self.stale.wait_for_replay(self.primary)
        self.stale.stop_streaming(self.primary)

    def check_changed_share(self, replayed_share: float) -> None:
        difference = dataset.compare_pages(self.primary.data_dir, self.stale.data_dir)
        changed = percent(difference.by_lsn)
        if not math.isclose(difference.by_lsn, CHANGED_SHARE, rel_tol=0.1):
            raise Failure(f"{changed} of the pages changed instead of {percent(CHANGED_SHARE)}")
        self.notes.append(
            f"The stale replica received {percent(replayed_share)} of its data by replay. "
            f"{changed} of its pages differ from the primary's in their LSN, and "
            f"{percent(difference.by_content)} in their contents."
        )

    def reset_target(self, *, is_stale: bool) -> None:
        """Makes the target empty or a copy of the stale replica, and flushes all dirty pages."""
        target = self.local_target.data_dir
        if target.exists():
            remove_tree(target)
        if is_stale:
            run("cp", "--archive", "--reflink=never", self.stale.data_dir, target)
        else:
            self.primary.host.run("mkdir", "--mode=700", target)
        os.sync()

    def check_and_stop(self, standby: Server) -> None:
        found = dataset.table_hash(standby)
        if found != self.table_hash:
            raise Failure(f"the copy's table hash is {found}, the primary's is {self.table_hash}")
        standby.sql("SELECT bt_index_check('orders_pkey')")
        standby.stop_streaming(self.primary)
        standby.host.run(standby.programs / "pg_checksums", "--check", standby.data_dir)

    def check_local_copy(self) -> None:
        self.local_target.start_streaming(self.primary, LOOPBACK)
        self.check_and_stop(self.local_target)

    def report_usage(self) -> None:
        compared, fetched = map(self.delta.reported_bytes, ("compared", "fetched"))
        work = f"compared {size_text(compared)} and fetched {size_text(fetched)}"
        step(f"  the copier {work} in {self.delta.cpu_seconds():.1f} s of CPU time")

    def rebuild_over_link(self, name: str, copy: Copier, *, is_stale: bool) -> Cost:
        step(f"stale replica: {name}")
        self.reset_target(is_stale=is_stale)
        target = self.remote_target
        start, traffic = time.monotonic(), target.host.traffic(LINK)
        copy(target, SOURCE_ADDRESS)
        copied = time.monotonic() - start
        target.start_streaming(self.primary, SOURCE_ADDRESS)
        cost = Cost(time.monotonic() - start, target.host.traffic(LINK) - traffic)
        step(f"  copied after {copied:.1f} s, streaming after {cost.seconds:.1f} s")
        self.check_and_stop(target)
        return cost

    def stale_replica(self) -> Iterator[str]:
        assert self.repository is not None
        step("taking pgBackRest's incremental backup")
        self.repository.back_up("incr")
        restore = self.rebuild_over_link("pgBackRest", self.repository.restore, is_stale=True)
        self.repository.remove()
        blocks = "with" if self.repository.has_block_incremental else "without"
        self.notes.append(f"pgBackRest ran {blocks} block incremental backups.")
        delta = self.rebuild_over_link("delta copy", self.delta.refresh, is_stale=True)
        self.report_usage()
        full = self.rebuild_over_link("pg_basebackup", base_backup, is_stale=False)

        traffic = [f"{cost.traffic / MIB:.1f}" for cost in (delta, full, restore)]
        share = delta.traffic / full.traffic
        result = f"{percent(share)} of pg_basebackup"
        yield row("Stale replica, traffic (MiB)", traffic, result, "≤ 5 %", share <= 0.05)
        measure = "Stale replica, time until it streams (s)"
        times = [f"{cost.seconds:.1f}" for cost in (delta, full, restore)]
        share = delta.seconds / full.seconds
        result = f"{percent(share)} of pg_basebackup"
        yield row(measure, [times[0], times[1]], result, "≤ 15 %", share <= 0.15)
        share = delta.seconds / restore.seconds
        result = f"{percent(share)} of pgBackRest"
        yield row(measure, [times[0], "–", times[2]], result, "< 100 %", share < 1)
        yield memory_row(f"stale replica of {size_text(self.size)}", self.delta.peak_memory())

    def interrupted_copy(self) -> Iterator[str]:
        step("interrupted copy")
        self.reset_target(is_stale=False)
        target = self.local_target
        start = target.host.traffic("lo")

        def received() -> int:
            return target.host.traffic("lo") - start

        # The rate limit makes the moment of the interruption precise.
        due = self.size * INTERRUPTED_SHARE
        self.delta.copy_until(target, LOOPBACK, self.size // 10, lambda: received() >= due)
        sessions = "SELECT count(*) FROM pg_stat_activity WHERE client_addr IS NOT NULL"
        wait_until("the copier's sessions end", lambda: self.primary.sql(sessions) == "0")
        before = received()
        self.delta.copy(target, LOOPBACK)
        after = received() - before
        self.check_local_copy()
        measure = f"Copy killed at {percent(before / self.size)}, traffic after it resumes (MiB)"
        share = after / self.size
        result = f"{percent(share)} of the data"
        yield row(measure, [f"{after / MIB:.1f}"], result, "≤ 15 %", share <= 0.15)

    def time_local_copy(self, name: str, copy: Copier) -> float:
        self.reset_target(is_stale=False)
        start = time.monotonic()
        copy(self.local_target, LOOPBACK)
        seconds = time.monotonic() - start
        step(f"empty target: {name} took {seconds:.2f} s")
        self.check_local_copy()
        return seconds

    def empty_target(self) -> Iterator[str]:
        delta, full, peaks = [], [], []
        for _ in range(EMPTY_TARGET_RUNS):
            delta.append(self.time_local_copy("the delta copy", self.delta.copy))
            self.report_usage()
            peaks.append(self.delta.peak_memory())
            full.append(self.time_local_copy("pg_basebackup", base_backup))
        times = [f"{statistics.median(t):.2f} ({min(t):.2f}–{max(t):.2f})" for t in (delta, full)]
        ratio = statistics.median(delta) / statistics.median(full)
        result = f"{ratio:.2f} × pg_basebackup"
        yield row("Empty target on loopback, time (s)", times, result, "≤ 1.2 ×", ratio <= 1.2)
        yield memory_row(f"empty target, {size_text(self.size)}", max(peaks))

    def many_files(self) -> Iterator[str]:
        source, target = self.primary.data_dir, self.local_target.data_dir
        files = dataset.add_small_files(source / dataset.table_file(self.primary), self.file_count)
        self.reset_target(is_stale=False)
        rows = []
        # The second copy also has to list and compare the files of the target.
        for state in ("empty target", "complete target"):
            case = f"{state}, {self.file_count:,} more files"
            step(case)
            self.delta.copy(self.local_target, LOOPBACK)
            self.report_usage()
            rows.append(memory_row(case, self.delta.peak_memory()))
        dataset.ExtraFiles(files, source, target).verify_and_remove()
        self.check_local_copy()
        yield from rows

    def enlarge(self, server: Server) -> list[Path]:
        """Adds hard links to the table until the data directory has ten times its size."""
        count = math.ceil(9 * self.size / dataset.table_size(self.primary))
        return dataset.add_hard_links(server.data_dir / dataset.table_file(self.primary), count)

    def tenfold_row(self, state: str, counter: str) -> str:
        self.report_usage()
        amount = self.delta.reported_bytes(counter)
        if amount < 9 * self.size:
            raise Failure(f"the delta copy {counter} only {size_text(amount)}")
        return memory_row(f"{state}, {size_text(amount)} {counter}", self.delta.peak_memory())

    def tenfold_size(self) -> Iterator[str]:
        source, target = self.primary.data_dir, self.local_target.data_dir
        step("stale replica, ten times the size")
        self.reset_target(is_stale=True)
        links = self.enlarge(self.primary)
        self.enlarge(self.local_target)
        self.delta.refresh(self.local_target, LOOPBACK)
        # The links in the target share the table's pages, which this check verifies.
        for link in links:
            (target / link.relative_to(source)).unlink()
        self.check_local_copy()
        yield self.tenfold_row("stale replica", "compared")

        step("empty target, ten times the size")
        self.reset_target(is_stale=False)
        extra = dataset.ExtraFiles(links, source, target)
        self.delta.copy_with_pauses(self.local_target, LOOPBACK, extra.truncate_complete_copies)
        extra.verify_and_remove()
        self.check_local_copy()
        yield self.tenfold_row("empty target", "fetched")
        self.notes.append(
            "At ten times the size, the additional relations are hard links to the table, in the "
            "primary and in the stale replica. The empty target receives them as separate files, "
            "each of which is verified and truncated as soon as it is complete."
        )


# The cases in the order in which they run. The first one needs the WAL archive of `prepare`.
CASES: dict[str, Callable[[Benchmark], Iterator[str]]] = {
    "stale": Benchmark.stale_replica,
    "resume": Benchmark.interrupted_copy,
    "empty": Benchmark.empty_target,
    "files": Benchmark.many_files,
    "tenfold": Benchmark.tenfold_size,
}

"""The benchmark's table, the changes to it, and additional relation files."""

import filecmp
import os
import random
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from hosts import Failure, give_to_os_user, remove_files
from servers import Server

MIB = 1 << 20
PAGE_SIZE = 8192
# An upper bound for the disk space of a row, including its index entry.
ROW_SIZE_MAX = 700
# The additional files have relation numbers from here on, which no real relation reaches.
FIRST_EXTRA_NUMBER = 1_000_000

# The free space keeps an updated row on its page, so that one update changes exactly one page.
SCHEMA = """
CREATE EXTENSION amcheck;
CREATE TABLE orders (
    id bigint PRIMARY KEY, customer integer, created date, status text, amount numeric,
    reference uuid, note text
) WITH (fillfactor = 90)
"""


class Loader:
    """Appends reproducible rows of numbers, a random UUID and text."""

    def __init__(self, primary: Server) -> None:
        self.primary = primary
        self.random = random.Random(1)
        self.next_id = 0
        # The word frequencies follow Zipf's law, as in natural language. The text repeats only
        # after about 14 MB, which is more than the window of zstd's default level.
        letters = "eeeeetttaaaooiinnsshhrrdlcumwfgypbvk"
        lengths = (self.random.randint(2, 10) for _ in range(20_000))
        words = ["".join(self.random.choices(letters, k=length)) for length in lengths]
        weights = [1 / rank for rank in range(1, len(words) + 1)]
        self.text = " ".join(self.random.choices(words, weights, k=2_000_000))
        self.offset = 0
        primary.sql(SCHEMA)

    def row(self) -> str:
        bits = self.random.getrandbits
        self.next_id += 1
        start = self.offset % (len(self.text) - ROW_SIZE_MAX)
        length = 250 + bits(8)
        self.offset = start + length
        return (
            f"{self.next_id}\t{bits(20)}\t2024-{1 + bits(3)}-{1 + bits(4)}\tpaid\t"
            f"{bits(16) / 100}\t{bits(128):032x}\t{self.text[start : start + length]}\n"
        )

    def grow_to(self, size: int) -> None:
        """Adds rows until the databases have `size` bytes, and vacuums the table."""
        log = self.primary.data_dir.with_name("load.log")
        while (missing := size - self.primary.size()) > MIB // 4:
            command = [*self.primary.psql(), "--command=COPY orders FROM STDIN"]
            psql = self.primary.host.spawn(*command, log=log)
            assert psql.stdin is not None
            with suppress(BrokenPipeError), psql.stdin as rows:
                rows.writelines(self.row() for _ in range(missing // ROW_SIZE_MAX))
            if psql.wait() != 0:
                raise Failure(f"could not load the table: {log.read_text()}")
        self.primary.sql("VACUUM")


def table_hash(server: Server) -> str:
    return server.sql("SELECT count(*), sum(hash_record_extended(orders, 0)) FROM orders")


def table_size(server: Server) -> int:
    return int(server.sql("SELECT pg_relation_size('orders')"))


def change_pages(primary: Server, share: float) -> None:
    """Updates one row on each of randomly chosen pages, which are `share` of all pages."""
    table_pages = table_size(primary) // PAGE_SIZE
    count = round(primary.size() / PAGE_SIZE * share)
    rows = ",".join(f'"({page},1)"' for page in random.Random(2).sample(range(table_pages), count))
    primary.sql(
        "SET enable_seqscan = off;"
        f"UPDATE orders SET status = 'sent', amount = amount + 1 WHERE ctid = ANY ('{{{rows}}}')"
    )


@dataclass(frozen=True)
class Difference:
    """The shares of the source's relation pages that differ in a copy."""

    by_lsn: float
    by_content: float


def pages(path: Path) -> Iterator[bytes]:
    with suppress(FileNotFoundError), path.open("rb", buffering=MIB) as file:
        while page := file.read(PAGE_SIZE):
            yield page


def compare_pages(source: Path, copy: Path) -> Difference:
    """Compares the main forks in two data directories."""
    total = by_lsn = by_content = 0
    for path in source.glob("base/*/*"):
        if re.fullmatch(r"\d+(\.\d+)?", path.name):
            copied_pages = pages(copy / path.relative_to(source))
            for page in pages(path):
                copied = next(copied_pages, b"")
                total += 1
                by_lsn += page[:8] != copied[:8]
                by_content += page != copied
    return Difference(by_lsn / total, by_content / total)


def table_file(primary: Server) -> Path:
    """Returns the path of the table's first segment, relative to the data directory."""
    return Path(primary.sql("SELECT pg_relation_filepath('orders')"))


def add_small_files(table: Path, count: int) -> list[Path]:
    """Creates relation files that contain the table's first page, and returns their paths.

    A page's checksum depends on its block number but not on its relation, so it stays valid.
    """
    page = next(pages(table))
    paths = [table.with_name(str(FIRST_EXTRA_NUMBER + index)) for index in range(count)]
    for path in paths:
        path.write_bytes(page)
        give_to_os_user(path)
    return paths


def add_hard_links(table: Path, count: int) -> list[Path]:
    """Makes the table appear as `count` more relations, and returns the paths of the links."""
    links = []
    for segment in [table, *table.parent.glob(f"{table.name}.*")]:
        for index in range(count):
            links.append(segment.with_name(f"{FIRST_EXTRA_NUMBER + index}{segment.suffix}"))
            links[-1].hardlink_to(segment)
    return links


def is_complete(copy: Path, original: Path) -> bool:
    # filecmp caches results by size and modification time, which may miss a recent write.
    filecmp.clear_cache()
    return copy.exists() and filecmp.cmp(original, copy, shallow=False)


class ExtraFiles:
    """Additional files of the source, and their copies that have not been verified yet."""

    def __init__(self, files: list[Path], source: Path, target: Path) -> None:
        self.copies = {file: target / file.relative_to(source) for file in files}
        self.unverified = dict(self.copies)

    def truncate_complete_copies(self) -> None:
        """Frees the disk space of each copy that equals its original."""
        for file, copy in list(self.unverified.items()):
            if is_complete(copy, file):
                os.truncate(copy, 0)
                del self.unverified[file]

    def verify_and_remove(self) -> None:
        """Checks the remaining copies, and removes all files from the source and the target."""
        for file, copy in self.unverified.items():
            if not is_complete(copy, file):
                raise Failure(f"{copy} is missing or differs from {file}")
        remove_files([*self.copies, *self.copies.values()])

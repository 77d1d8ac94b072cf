"""Tests the rules with small traces. Each correct trace must fail without any one of its flushes."""

import unittest
from datetime import UTC, datetime

from check import Checker, load

MARKER = "/n/data.surus-incomplete"


def write(path: str, text: str = "x") -> list[str]:
    opened = f'openat(AT_FDCWD</>, "{path}", O_WRONLY|O_CREAT, 0600) = 3<{path}>'
    return [opened, f'write(3<{path}>, "{text}", 1) = 1']


def fsync(*paths: str) -> list[str]:
    return [f"fsync(3<{path}>) = 0" for path in paths]


def call(name: str, *paths: str) -> list[str]:
    arguments = ", ".join(f'"{path}"' for path in paths)
    return [f"{name}({arguments}) = 0"]


def replace(path: str, text: str = "x") -> list[str]:
    directory, _, name = path.rpartition("/")
    temporary = f"{directory}/.{name}.surus-1f"
    return write(temporary, text) + fsync(temporary) + call("rename", temporary, path) + fsync(directory)


def child(program: str, calls: list[str], arguments: str = "") -> list[str]:
    started = [f'execve("{program}", ["{program}"{arguments}], 0x7f /* 3 vars */) = 0', *calls]
    return ["vfork() = 2", *(f"2 {line}" for line in started)]


BEGIN = replace(MARKER, r"copy\n")
END = call("unlink", MARKER) + fsync("/n")
DONE = ["done copy"]
TABLESPACE = call("symlink", "/n/disk/space", "/n/data/link") + call("mkdir", "/n/data/link/5")
START = child("/bin/postgres", write("/n/data/postmaster.pid"))
COMMIT = ["fdatasync(3</n/raft/log/db>) = 0", 'pwrite64(4</n/raft/log/acknowledged>, "ack1", 16, 0) = 16']

CORRECT = {
    "replaced file": replace("/n/data/conf") + DONE,
    "marker around a tool": BEGIN + child("/bin/cp", write("/n/data/a")) + fsync("/n/data/a", "/n/data") + END + DONE,
    "marker before the first change": BEGIN + call("unlink", "/n/data/a"),
    "two file systems": child("/bin/cp", TABLESPACE) + ["syncfs(3</n/data>) = 0", "syncfs(3</n/disk>) = 0"] + DONE,
    "symlink before its contents": TABLESPACE[:1] + fsync("/n/data") + TABLESPACE[1:],
    "copy before deletion": write("/n/b/a") + fsync("/n/b/a", "/n/b") + call("unlink", "/n/a"),
    "copy before archive status": write("/n/b/a") + fsync("/n/b/a", "/n/b") + call("rename", "/n/a.ready", "/n/a.done"),
    "contents before link": write("/n/xlogtemp.1") + fsync("/n/xlogtemp.1") + call("link", "/n/xlogtemp.1", "/n/a"),
    "move": call("rename", "/n/a/x", "/n/b/x") + fsync("/n/a", "/n/b") + DONE,
    "renamed directory": write("/n/a/x") + fsync("/n/a/x", "/n/a") + call("rename", "/n/a", "/n/b"),
    "deleted tree": ['unlinkat(3</n/a>, "x", 0) = 0'] + call("rmdir", "/n/a") + fsync("/n") + DONE,
    "relative path": child("/bin/sh", call("chdir", "/n/data") + call("mkdir", "a")) + fsync("/n/data") + DONE,
    "start": call("unlink", "/n/data/standby.signal") + fsync("/n/data") + START,
    "commits": ['openat(AT_FDCWD</>, "db", O_RDWR|O_CREAT, 0666) = 3</n/raft/log/db>'] + COMMIT + COMMIT,
    "upgrade": write("/n/data.upgrade-1/a") + DONE + ["syncfs(3</n>) = 0", "done convert"],
    "server of a tool": child("/bin/initdb", call("execve", "/bin/postgres") + write("/n/a"))
    + fsync("/n/a", "/n")
    + DONE,
    "control file": child(
        "/proc/self/exe",
        call("unlink", "/n/data/global/pg_control") + fsync("/n/data/global") + write("/n/data/a"),
        ', "delta-copy"',
    ),
    "split call": call("mkdir", "/n/a")
    + ["fsync(3</n> <unfinished ...>", "2 fork() = 3", "<... fsync resumed>) = 0"]
    + DONE,
}

HARMLESS = {
    "server": child("/bin/postgres", write("/n/data/base/1")) + DONE,
    "log": write("/n/raft/postgresql/postgresql.log") + DONE,
    "outside the node": write("/archive/a") + DONE,
    "failed call": ['mkdir("/n/a", 0700) = -1 EEXIST (File exists)'] + DONE,
    "other record": write("/n/a") + ["situation_changed"],
    "repeated marker": BEGIN + write("/n/data/a") + BEGIN,
    "deletion under a marker": BEGIN + write("/n/data/a") + call("unlink", "/n/data/b"),
    "concurrent task": ['3 mkdir("/n/a", 0700) = 0', *DONE, "3 fsync(3</n>) = 0"],
}

FAULTY = {
    "late flush": call("mkdir", "/n/a") + DONE + ["3 fsync(3</n>) = 0"],
    "early flush": write("/n/a") + fsync("/n/a", "/n") + write("/n/a") + DONE,
    "failed flush": call("mkdir", "/n/a") + ["fsync(3</n>) = -1 EIO (Input/output error)"] + DONE,
    "next marker": BEGIN + write("/n/data/a") + replace(MARKER, r"copied\n"),
    "flush by a later task": ['3 mkdir("/n/a", 0700) = 0', *DONE, '3 mkdir("/n/b", 0700) = 0', "3 fsync(3</n>) = 0"],
    "copied range": ["copy_file_range(3</a>, NULL, 4</n/a>, NULL, 1, 0) = 1"] + DONE,
}


def violations(calls: list[str]) -> list[str]:
    """A line is a record's cause or a call. A call may begin with a thread other than 1."""
    lines, records = [], []
    for second, line in enumerate(calls):
        thread, rest = line.split(" ", 1) if line[0].isdigit() else ("1", line)
        if "(" in line or "resumed" in line:
            lines.append(f"{thread} {second}.000000 {rest}")
        else:
            records.append({"cause": line, "at_wall": datetime.fromtimestamp(second, UTC).isoformat()})
    return Checker(load(lines, {"cutover": records}, "/n"), "/n/raft", ["/n/disk"]).run()


class Rules(unittest.TestCase):
    def test_correct_and_harmless_traces_pass(self) -> None:
        for name, calls in (CORRECT | HARMLESS).items():
            with self.subTest(name):
                self.assertEqual(violations(calls), [])

    def test_each_missing_flush_is_reported(self) -> None:
        for name, calls in CORRECT.items():
            flushes = [at for at, line in enumerate(calls) if "sync(" in line or "syncfs(" in line]
            self.assertTrue(flushes, name)
            for at in flushes:
                with self.subTest(name, without=calls[at]):
                    self.assertTrue(violations(calls[:at] + calls[at + 1 :]))

    def test_misplaced_flush_is_reported(self) -> None:
        for name, calls in FAULTY.items():
            with self.subTest(name):
                self.assertTrue(violations(calls))

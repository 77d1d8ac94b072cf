"""Runs the tests of a program that carries mutants behind switches: which of them each test reaches, which test notices one.

A test that ends late may only have had a busy machine: it counts when the sound program, run right after it, is in time.
Tests with real processes fail now and then by themselves: they count when they fail twice, as in scripts/test.
"""
import collections
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

TEST_SECONDS_MAX = 60
# Tests that share a process, as `cargo test` runs them: at most so many seconds of them.
SHARED = ["surus", "pure", "chart", "sim"]
SHARED_SECONDS_MAX = 5
# Hundreds of tests reach some places: so many of them are tried early for their names.
ALIKE_MAX = 12
REAL = ["host", "postgres", "cluster"]
ORDER = [*SHARED, "program", *REAL]
# Whole clusters: the tests that need no network or disk of their own.
CLUSTERS = ["adopt", "bootstrap", "builds", "disk_errors", "foreign", "leader_loss", "logical_slots", "members", "moved", "node_loss",
            "pause", "recipe", "removal", "rewind", "settings", "single", "slots", "standby", "standby_archive", "stops", "sync", "wiped", "witness"]
# Slices of what the simulator runs, as one more test each.
SEEDS = [["sim", "--jobs", "1", "--seeds", "0..40"], ["sim", "--jobs", "1", "--clustered", "--seeds", "0..160"]]

Test = collections.namedtuple("Test", "binary name command seconds")


class Tests:
    """The tests of these executables (by name) that match `only`; they run in the folder `home`."""

    def __init__(self, home, made, seconds_max, only):
        self.home, self.made, self.seconds_max, self.only = home, made, seconds_max, only
        # The seconds of each test by itself, as texts.
        self.took = {}

    def listed(self, binaries):
        found = [Test("program", " ".join(args), [self.made["surus program"], *args], 0) for args in SEEDS if "sim" in binaries]
        for binary in binaries:
            said = subprocess.run([self.made[binary], "--list"], cwd=self.home, capture_output=True, text=True).stdout
            for name in re.findall(r"^(\S+): test$", said, re.M):
                if binary != "cluster" or name.split("::")[0] in CLUSTERS:
                    found.append(Test(binary, name, [self.made[binary], "--exact", name], 0))
        return [test for test in found if re.search(self.only, f"{test.binary} {test.name}")]

    def run(self, command, seconds, alone, **env):
        """(`passed`, `failed` or `late`, seconds, output) of a process and everything that it started."""
        begun = time.monotonic()
        # Processes of its own: a broken guard may end every PostgreSQL that it sees, and outlive its test.
        if alone and os.geteuid() == 0:
            # Process ids repeat there, and ports are chosen by them: so each has a network of its own, too.
            command = ["unshare", "--pid", "--net", "--fork", "--kill-child", "--mount-proc",
                       "sh", "-c", "ip link set lo up; exec \"$@\"", "sh", *command]
        with tempfile.TemporaryFile() as output:
            process = subprocess.Popen(command, cwd=self.home, env={**os.environ, **env}, start_new_session=True,
                                       stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.DEVNULL)
            try:
                outcome = "failed" if process.wait(seconds) else "passed"
            except subprocess.TimeoutExpired:
                outcome = "late"
            try:
                os.killpg(process.pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
            process.wait()
            output.seek(0)
            return outcome, time.monotonic() - begun, output.read().decode(errors="replace")

    def reached(self, tests, pool):
        """The tests that reach each mutant, with their seconds."""
        folder, notes = self.home / "reached", self.home / "reached.json"
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        # What an earlier run saw of the same executables.
        known = json.loads(notes.read_text()) if notes.exists() else {}

        def one(at):
            stamp = os.stat(tests[at].command[0]).st_mtime
            seen = known.get(f"{tests[at].binary} {tests[at].name}")
            if seen is None or seen[0] != stamp:
                test, numbers = look(at)
                seen = known[f"{test.binary} {test.name}"] = [stamp, test.seconds, sorted(numbers)]
            return tests[at]._replace(seconds=seen[1]), seen[2]

        def look(at):
            # A daemon that runs as another account writes here, too.
            file = folder / str(at)
            file.touch()
            file.chmod(0o666)
            test = tests[at]
            # Unit tests, too, meet most mutants alone: one that fails there by itself would seem to notice them all.
            alone = test.binary in ["surus", *REAL]
            outcome, took, _ = self.run(test.command, TEST_SECONDS_MAX, alone, SURUS_REACHED=str(file))
            if outcome != "passed":
                print(f"{outcome} without a mutant: {test.binary} {test.name}", file=sys.stderr, flush=True)
            return test._replace(seconds=took), set(file.read_text().split()) if outcome == "passed" else []
        by_mutant = collections.defaultdict(list)
        for test, numbers in pool.map(one, range(len(tests))):
            for number in numbers:
                by_mutant[int(number)].append(test)
        notes.write_text(json.dumps(known))
        self.took |= {name: f"{seconds:.1f}" for name, (_, seconds, _) in known.items()}
        return by_mutant

    def notices(self, number, tests, mutant, named):
        """The test that notices this mutant; nothing if none of those does that fit into `seconds_max`. The one that is
        `named` comes first."""
        spent, file = 0, mutant["file"]
        likeliest = [[test] for test in tests if f"{test.binary} {test.name}" == named]
        # Whatever a mutant in src/pure breaks ends no process.
        alone = not file.startswith("src/pure")
        for group in likeliest + groups(tests, file, mutant["what"]):
            spent += sum(test.seconds for test in group)
            if spent > self.seconds_max:
                break
            first = group[0]
            command = first.command if len(group) == 1 else \
                [self.made[first.binary], "--test-threads=1", "--exact", *(test.name for test in group)]
            limit = 5 + 8 * sum(test.seconds for test in group)
            alone = alone or first.binary in REAL
            outcome, _, output = self.run(command, limit, alone, SURUS_MUTANT=str(number))
            if outcome == "failed" and first.binary in REAL:
                outcome, _, output = self.run(command, limit, alone, SURUS_MUTANT=str(number))
            if outcome == "late" and self.run(command, limit / 2, alone)[0] != "passed":
                continue
            if outcome != "passed":
                began = re.search(r"^test (\S+) \.\.\. (?!ok|ignored)", output, re.M)
                return f"{first.binary} {began.group(1) if began else first.name}"
        return ""


def stems(text):
    return {word[:5] for word in re.findall(r"[a-z]{3,}", text.lower())}


def alike(tests, what):
    """The tests whose names share the most words with this text; a word counts the less, the more of them have it."""
    counts = collections.Counter(stem for test in tests for stem in stems(test.name))
    shared = {test.name: sum(counts[stem] ** -0.5 for stem in stems(test.name) & stems(what)) for test in tests}
    best = sorted((test for test in tests if shared[test.name]), key=lambda test: -shared[test.name])[:ALIKE_MAX]
    return {test.name for test in best}


def groups(tests, file, what):
    """The tests in the order in which they are tried, those that share a process together: those of the same module
    first, then those whose names are like `what`, then near and short ones."""
    likely = alike(tests, f"{what} {file}")
    module = file.removeprefix("src/").removesuffix(".rs").removesuffix("/mod")
    near = {word for word in module.split("/")[2:] for word in (word, word.removesuffix("s"))}

    def order(test):
        words = {word.removesuffix("s") for word in test.name.split("::")}
        own = test.name.startswith(module.replace("/", "::") + "::")
        return 0 if own else 1 if test.name in likely else 2, ORDER.index(test.binary), not near & words, test.seconds
    found = []
    for test in sorted(tests, key=order):
        last = found[-1] if found else None
        if last and test.binary in SHARED and last[0].binary == test.binary and order(last[0])[0] == order(test)[0] \
                and sum(other.seconds for other in last) + test.seconds < SHARED_SECONDS_MAX:
            last.append(test)
        else:
            found.append([test])
    return found

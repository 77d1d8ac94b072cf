#!/usr/bin/env python3
"""Prints the license texts of all libraries that are linked into the program. Run it in the checkout."""

import json
import re
import subprocess
from collections import defaultdict
from pathlib import Path

LICENSE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
APACHE = "These libraries are used under the Apache License 2.0, whose text is in the file LICENSE."


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments, "--locked"], check=True, stdout=subprocess.PIPE, text=True).stdout


def host() -> str:
    """Returns the platform for which Cargo builds. Only Cargo 1.91 and later accept `host-tuple` in its place."""
    version = subprocess.run(["cargo", "-vV"], check=True, stdout=subprocess.PIPE, text=True).stdout
    return version.partition("\nhost: ")[2].split()[0]


def texts(directory: Path) -> list[str]:
    """Returns a library's license texts, including those of the code that it bundles."""
    files = [path for path in sorted(directory.rglob("*")) if LICENSE_FILE.match(path.name) and path.is_file()]
    return [path.read_text(errors="replace").strip() for path in files if path.suffix != ".rs"]


def main() -> None:
    tree = cargo("tree", "--package=surus", "--edges=normal,no-proc-macro", "--prefix=none")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    users: dict[str, list[str]] = defaultdict(list, {APACHE: ["The Rust standard library (MIT OR Apache-2.0)"]})
    for package in json.loads(cargo("metadata", "--format-version=1", f"--filter-platform={host()}"))["packages"]:
        # The packages of this workspace have no source.
        if not package["source"] or (package["name"], f"v{package['version']}") not in linked:
            continue
        title = f"{package['name']} {package['version']} ({package['license']})"
        found = texts(Path(package["manifest_path"]).parent)
        if not found and ("Apache-2.0" not in title or " AND " in title):
            raise SystemExit(f"{title} contains no license file; ask its authors to add one, or replace the library")
        for text in dict.fromkeys(found or [APACHE]):
            users[text].append(title)
    for text, titles in users.items():
        print("=" * 80, *titles, "-" * 80, text, "", sep="\n")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Measures what a node with many users needs for an import, an export, `dump`, `apply` and a list of new users.

Usage: tools/bench_entries.py INSTALLATION [USERS]     the node takes its default ports; `make bench ONLY=entries` gives it a network of its own
"""
import base64
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

LIST_LENGTH = 1_000
LISTS = 20
# The allocator returns free memory every 5 s.
REST_SECONDS = 12


def node_megabytes(node: int, key: str) -> int:
    lines = Path(f"/proc/{node}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{key}:")) >> 10


def node_seconds(node: int) -> float:
    fields = Path(f"/proc/{node}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure(node: int, words: str, output: str = "said") -> None:
    """Prints the row of one command. The memory of the node is its peak above the larger of its sizes before and afterwards."""
    Path(f"/proc/{node}/clear_refs").write_text("5")
    before, began = node_megabytes(node, "VmRSS"), node_seconds(node)
    with open(output, "w") as out:
        command = subprocess.Popen(["bin/flockmq", *words.split()], stdout=out, stderr=subprocess.STDOUT if output == "said" else None)
    _, status, used = os.wait4(command.pid, 0)
    if status != 0:
        sys.exit(f"flockmq {words} failed: {Path('said').read_text()[-500:]}")
    seconds, peak = node_seconds(node) - began, node_megabytes(node, "VmHWM")
    time.sleep(REST_SECONDS)
    beyond = max(0, peak - max(before, node_megabytes(node, "VmRSS")))
    print(f"| `{words}` | {seconds:.1f} s | {beyond} MB | {used.ru_utime + used.ru_stime:.1f} s | {used.ru_maxrss >> 10} MB |", flush=True)


def write_export(path: str, users: int) -> None:
    """Writes an export of EMQ X 4.4 whose users have SHA-256 hashes."""
    password = base64.b64encode(b"salt" + hashlib.sha256(b"saltsecret").hexdigest().encode()).decode()
    with open(path, "w") as out:
        out.write('{"version":"4.4","auth_mnesia":[')
        for number in range(users):
            user = {"login": f"device-{number}", "type": "username", "password": password, "created_at": 1_700_000_000_000}
            out.write(("," if number else "") + json.dumps(user))
        out.write("]}")


def measure_lists(node: int) -> None:
    began = node_seconds(node)
    for first in range(0, LISTS * LIST_LENGTH, LIST_LENGTH):
        users = [{"username": f"new-{number}", "password": f"secret-{number}"} for number in range(first, first + LIST_LENGTH)]
        request = ["curl", "-sSf", "--unix-socket", "data/ctl.sock", "--json", "@-", "http://node/api/v4/auth_username"]
        answer = json.loads(subprocess.check_output(request, input=json.dumps(users), text=True))
        if list(answer["data"].values()) != ["ok"] * LIST_LENGTH:
            sys.exit(f"users were not added: {str(answer)[:500]}")
    print(f"\nA user in a list of {LIST_LENGTH} by REST: {(node_seconds(node) - began) / LISTS / LIST_LENGTH * 1e6:.0f} µs of the node's CPU")


def wait_for_node() -> None:
    deadline = time.monotonic() + 60
    while subprocess.run(["bin/flockmq", "users", "list"], capture_output=True).returncode != 0:
        if time.monotonic() > deadline:
            sys.exit(f"the node has not started: {Path('console').read_text()[-500:]}")
        time.sleep(0.2)


def run(node: int, users: int) -> None:
    write_export("export.json", users)
    wait_for_node()
    print(f"| with {users:,} users | CPU of the node | its memory | CPU of the command | its memory |\n|---|---|---|---|---|")
    measure(node, "data import export.json --yes")
    measure(node, "data export")
    measure(node, "dump", "dump.yaml")
    # The first run makes the set the owner of each user. The second one changes nothing.
    measure(node, "apply dump.yaml --prune")
    measure(node, "apply dump.yaml --prune")
    measure_lists(node)


def main() -> None:
    installation, users = Path(sys.argv[1]).resolve(), int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        for part in ["bin", "etc"]:
            shutil.copytree(installation / part, part, symlinks=True)
        settings = {"EMQX_LOG__LEVEL": "warning", "EMQX_AUTH__MNESIA__NEW_PASSWORDS": "sha256"}
        with open("console", "w") as console:
            node = subprocess.Popen(["bin/emqx", "foreground"], env=os.environ | settings, stdout=console, stderr=console)
        try:
            run(node.pid, users)
        finally:
            node.kill()
            node.wait()


if __name__ == "__main__":
    main()

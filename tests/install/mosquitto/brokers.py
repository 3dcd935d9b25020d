"""The two brokers as processes. Their files are in the current directory."""

import base64
import http.client
import os
import shutil
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

from client import PATIENCE

MOSQUITTO = os.environ.get("MOSQUITTO") or shutil.which("mosquitto") or "/usr/sbin/mosquitto"


def run(*command, **options):
    """Returns the output of a command that has to succeed."""
    result = subprocess.run(command, capture_output=True, text=True, timeout=4 * PATIENCE, **options)
    assert result.returncode == 0, f"{' '.join(command)} has failed:\n{result.stdout}{result.stderr}"
    return result.stdout


def until(what, is_done):
    end = time.monotonic() + 3 * PATIENCE
    while not is_done():
        if time.monotonic() > end:
            raise TimeoutError(what)
        time.sleep(0.02)


def listening():
    """The addresses on which this network namespace listens. `*` is any address, of IPv4 at least."""
    addresses = {line.split()[3] for line in run("ss", "-Hltn").splitlines()}
    return {address.replace("0.0.0.0:", "*:") for address in addresses if not address.startswith("[::]:")}


@contextmanager
def process(command, log, is_ready):
    with open(log, "w") as output:
        child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        until(f"the start of {command[0]}", lambda: child.poll() is not None or is_ready(child.pid))
        assert child.poll() is None, f"{command[0]} does not start:\n{Path(log).read_text()}"
        yield
        assert child.poll() is None, f"{command[0]} has ended:\n{Path(log).read_text()}"
    finally:
        child.terminate()
        try:
            child.wait(2 * PATIENCE)
        finally:
            child.kill()


def is_asleep(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("S")


def mosquitto(conf="mosquitto.conf"):
    log = Path(conf).with_suffix(".log")
    # Mosquitto 2.0 forgets a SIGTERM that comes between this line of its log and its first wait for events.
    return process([MOSQUITTO, "-c", conf], log, lambda pid: " running\n" in log.read_text() and is_asleep(pid))


def flockmq():
    log = Path("node.log")
    # Some questions look into the session of another user, as Mosquitto allows.
    return process(["env", "EMQX_MQTT__SESSION_OWNER=any", "node/bin/emqx", "foreground"], log, lambda _: " is running now!" in log.read_text())


def takes_shipped_password(port):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
    connection.request("GET", "/api/v4/nodes", headers={"Authorization": "Basic " + base64.b64encode(b"admin:public").decode()})
    return connection.getresponse().status != 401


def import_mosquitto(*options):
    """Returns the exit status and the output."""
    command = ["node/bin/emqx", "import-mosquitto", *options, str(Path("mosquitto.conf").absolute())]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=4 * PATIENCE)
    return result.returncode, result.stdout


def node_files():
    """The settings and the data of the node, by their paths."""
    paths = (path for folder in ("etc", "data") for path in Path("node", folder).rglob("*"))
    return {path: path.read_bytes() for path in paths if path.is_file() and path.name != "lock"}

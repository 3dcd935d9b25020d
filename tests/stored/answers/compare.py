"""Compares the fields and types of a node's answers with those of each release, or records them. It runs in the directory of the node.

Usage: compare.py answers|answers-v5 [RELEASE]

A recorded list has a line for each shape of answers, and below it the requests that got this shape. A shape gives the place of each
object its fields, each with a letter for its type: string, number, boolean, object, array, or ? for null. New fields are no fault.
"""

import base64
import http.client
import json
import lzma
import re
import shlex
import socket
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import clients

HERE = Path(__file__).parent
BACKUP = HERE / "../../it/emqx5/installations/backup.tar.gz"
NODES = {"SELF": "emqx@s1.emqx.io", "OTHER": "emqx@s2.emqx.io"}
LOGIN = base64.b64encode(b"admin:secret-of-the-lab").decode()
LETTERS = {str: "s", int: "n", float: "n", bool: "b", dict: "o", list: "a", type(None): "?"}
# Objects and lists whose content depends on the moment, or that other tests compare.
OPAQUE = re.compile(r"\.(details|digests|problems|clock_skew_ms|log_size|largest_queues|series\.\w+|shutdown_count|paths|components)$")
# Fields that only some moments have.
FLEETING = {"untold_nodes", "oldest_queue"}
# A manifest has only the parameters that the user gave. Releases before 0.7 added the defaults.
PARAMETERS, GIVEN = re.compile(r"\.data\.(resources\[\]\.config|rules\[\]\.actions\[\]\.params)"), {"url", "$resource"}
# EMQX 5 has the word `infinity` for no limit, which is the default of this number since 0.7.
UNLIMITED = re.compile(r".*\.mqtt\.max_mqueue_len:n")
# Seconds for which a request is repeated while its answer lacks something: in the test, and in a recording.
PATIENCE, RECORDING_PATIENCE = 90, 12

# The place of an object, the name of a field, and its type.
Shape = set[tuple[str, str, str]]

# The latest values of the fields that later requests need.
latest = {"token": "", "msgid": "", "filename": "", "watch": ""}


def shape_of(value: Any, place: str = "", name: str = "") -> Shape:
    shape = {(place, name, LETTERS[type(value)])}
    inner = f"{place}.{name}" if name else place
    if OPAQUE.search(inner):
        return shape
    if isinstance(value, dict):
        for key in value.keys() - FLEETING:
            shape |= shape_of(value[key], inner, key.replace(" ", "_"))
    elif isinstance(value, list):
        for item in value:
            shape |= shape_of(item, inner + "[]")
    return shape


def missing(recorded: Shape, shape: Shape) -> list[str]:
    """Returns the recorded fields that an answer lacks, or has with another type."""
    present = shape | {(place, name, "?") for place, name, _ in shape}
    present |= {(place, name, "n") for place, name, _ in shape if UNLIMITED.match(f"{place}.{name}:n")}
    return sorted(f"{place}.{name}:{kind}" for place, name, kind in recorded - present)


def write_list(file: Path, shapes: dict[str, Shape]) -> None:
    by_shape = defaultdict(list)
    for request, shape in shapes.items():
        places = defaultdict(list)
        for place, name, kind in sorted(shape):
            places[place].append(f"{name}:{kind}")
        by_shape[json.dumps({place: " ".join(fields) for place, fields in places.items()})].append(request)
    file.parent.mkdir(exist_ok=True)
    lines = "".join("\n\t".join([shape, *requests]) + "\n" for shape, requests in by_shape.items())
    file.write_bytes(lzma.compress(lines.encode()))


def read_list(file: Path) -> dict[str, Shape]:
    shapes: dict[str, Shape] = {}
    shape: Shape = set()
    for line in lzma.decompress(file.read_bytes()).decode().splitlines():
        if line.startswith("\t"):
            shapes[line[1:]] = shape
        else:
            shape = {(place, field[:-2], field[-1]) for place, fields in json.loads(line).items() for field in fields.split()}
    return shapes


def request(line: str, is_on_port: bool) -> tuple[bool, Any]:
    """Returns whether the node has done it, and its answer."""
    method, path, body = (line.split(" ", 2) + [""])[:3]
    connection = http.client.HTTPConnection("127.0.0.1", 18083, timeout=120)
    try:
        if not is_on_port:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.connect("data/ctl.sock")
        headers = {"Authorization": f"Basic {LOGIN}", "Content-Type": "application/json"}
        connection.request(method, path if path.startswith("/") else f"/api/v4/{path}", body, headers)
        response = connection.getresponse()
        text = response.read()
    except ConnectionRefusedError:
        return False, "there is no such path"
    except ConnectionError as error:
        # A node may close the connection before it has read a request for an unknown path.
        return False, str(error)
    finally:
        connection.close()
    if response.status in (404, 405):
        return False, "there is no such path"
    # A saved queue has a document in each line.
    text = text.split(b"\n")[0] if path.endswith("_download") else text
    answer = json.loads(text) if text.startswith(b"{") else text.decode()
    if (method, path) == ("POST", "messages/watches") and "data" in answer:
        latest["watch"] = answer["data"]["id"]
    return response.status == 200 and not (isinstance(answer, dict) and "message" in answer), answer


def remember(answer: Any) -> None:
    latest.update(re.findall(f'"({"|".join(latest)})": "([^"]+)"', json.dumps(answer)))


def request_v5(line: str) -> tuple[bool, Any]:
    """The same for /api/v5. It returns the answer as {STATUS: BODY}, so that the status is compared too."""
    method, path, text = (line.split(" ", 2) + [""])[:3]
    if path.startswith("/api/v4"):
        return request(line, is_on_port=False)
    body, kind = text.encode(), "text/plain" if path.startswith("configs?") else "application/json"
    if text.startswith("@"):
        head = f'--b0undary\r\nContent-Disposition: form-data; name="filename"; filename="{text[1:]}"\r\n\r\n'
        body, kind = head.encode() + BACKUP.read_bytes() + b"\r\n--b0undary--\r\n", "multipart/form-data; boundary=b0undary"
    accepted = "application/json" if path.startswith("prometheus") else "*/*"
    headers = {"Authorization": f"Bearer {latest['token']}", "Content-Type": kind, "Accept": accepted}
    with closing(http.client.HTTPConnection("127.0.0.1", 18083, timeout=120)) as connection:
        connection.request(method, f"/api/v5/{path}", body, headers)
        response = connection.getresponse()
        content = response.read()
    answer = json.loads(content) if content.startswith((b"{", b"[")) else content.decode(errors="replace")
    remember(answer)
    return response.status < 300, {str(response.status): answer}


def command(line: str) -> tuple[bool, Any]:
    done = subprocess.run(["bin/emqx_ctl", *shlex.split(line), "--json"], capture_output=True, check=False, timeout=180)
    answer = json.loads(done.stdout or "null")
    remember(answer)
    # Earlier releases answer a subcommand that they lack with the usage. A tenant has an object of that name.
    is_usage = isinstance(answer, dict) and not isinstance(answer.get("usage", {}), dict)
    if line != "help" and isinstance(answer, dict) and (is_usage or answer.get("error") == "unknown_command"):
        return False, "there is no such path"
    # The doctor also reports the messages that the earlier requests have dropped.
    if line.startswith("cluster doctor") and "checks" in answer:
        return True, {"checks": answer["checks"]}
    return done.returncode == 0, answer


def with_consent(send: Callable[[str], tuple[bool, Any]], line: str) -> tuple[bool, Any]:
    """Repeats a change that would delete waiting data with the consent that it needs since 0.7."""
    is_done, answer = send(line)
    if is_done or "This needs --yes" not in str(answer):
        return is_done, answer
    if send is command:
        return send(f"{line} --yes")
    method, path, *body = line.split(" ", 2)
    return send(" ".join([method, path + ("&" if "?" in path else "?") + "yes=true", *body]))


def steps(suite: str) -> Iterator[tuple[str, bool, Callable[[], tuple[bool, Any]]]]:
    """Yields the name of each request, whether it only reads, and the function that sends it. Runs the steps of the clients."""
    ways: list[tuple[str, str, Callable[[str], tuple[bool, Any]]]] = [
        ("port", "requests.txt", lambda line: request(line, is_on_port=True)),
        ("socket", "requests.txt", lambda line: request(line, is_on_port=False)),
        ("emqx_ctl", "commands.txt", command),
        ("divided", "requests-divided.txt", lambda line: request(line, is_on_port=False)),
    ]
    if suite == "answers-v5":
        ways = [("port", "requests-v5.txt", request_v5), ("emqx_ctl", "commands-v5.txt", command)]
    devices = clients.Clients()
    for way, file, send in ways:
        seen: dict[str, int] = defaultdict(int)
        for line in (HERE / file).read_text().splitlines():
            if line.startswith("!"):
                insist(getattr(devices, line[2:]))
            elif not line.startswith("#"):
                seen[line] += 1
                name = f"{way} {line}" + (f" ({seen[line]})" if seen[line] > 1 else "")
                words = re.sub("SELF|OTHER", lambda found: NODES[found[0]], line)
                words = re.sub(r"<(\w+)>", lambda found: latest[found[1]], words)
                reads = re.match(r"GET |\S+( \S+)? (list|show|status|history|inflight|usage)\b|\S+ dead-letters \S+$", line) is not None
                yield name, reads, lambda: with_consent(send, words)


def insist(step: Callable[[], None]) -> None:
    """Repeats a step of the clients, which a node refuses while it joins."""
    end = time.monotonic() + PATIENCE
    while True:
        try:
            return step()
        except ConnectionError:
            if time.monotonic() > end:
                raise
            time.sleep(0.2)


def repeat(is_done: Callable[[], bool], seconds: float) -> None:
    end = time.monotonic() + seconds
    while not is_done() and time.monotonic() < end:
        time.sleep(0.2)


def record(suite: str, release: str) -> None:
    file = HERE.parent / release / f"{suite}.txt.xz"
    shapes = {}
    for name, reads, send in steps(suite):
        outcomes = []

        def has_items() -> bool:
            is_done, answer = send()
            outcomes.append((is_done, answer))
            data = answer
            for wrapper in ("200", "data", "topics", "dead_letters"):
                data = data.get(wrapper, data) if isinstance(data, dict) else data
            return not reads or answer == "there is no such path" or (is_done and data != [])

        repeat(has_items, RECORDING_PATIENCE if re.search("monitor|print.dead_letters|dead-letters print", name) else 1)
        is_done, answer = outcomes[-1]
        if is_done:
            shapes[name] = shape_of(answer)
        elif answer != "there is no such path":
            print(f"not recorded: {name}: {str(answer)[:150]}")
    write_list(file, shapes)
    print(f"{file} has {len(shapes)} answers")


def compare(suite: str) -> list[str]:
    releases = {file.parent.name: read_list(file) for file in sorted(HERE.parent.glob(f"*/{suite}.txt.xz"))}
    assert releases, "there is no recorded list"
    faults: list[str] = []
    for name, reads, send in steps(suite):
        recorded = {release: shapes.pop(name) for release, shapes in releases.items() if name in shapes}
        if name.endswith("GET manifest"):
            for release, shape in recorded.items():
                recorded[release] = {it for it in shape if not PARAMETERS.match(it[0]) or it[1] in GIVEN}
        found: list[str] = []

        def is_settled() -> bool:
            is_done, answer = send()
            lacks = {release: missing(shape, shape_of(answer)) for release, shape in recorded.items()}
            found[:] = [f"{name} lacks of {release}: {' '.join(fields[:12])}" for release, fields in lacks.items() if fields]
            if recorded and not is_done:
                found[:] = [f"{name} is refused: {answer}"]
            return not found or (is_done and not reads)

        # After a fault the test has failed, and only lists the others.
        repeat(is_settled, 1 if faults else PATIENCE)
        faults += found
    return faults + [f"{name} of {release} is not asked any more" for release, shapes in releases.items() for name in shapes]


def main() -> None:
    example = shape_of({"a": [{"b": 1, "c": None}]})
    assert missing(example, shape_of({"a": [{"b": 2, "c": "", "new": 1}]})) == []
    assert missing(example, shape_of({"a": [{"b": "1"}]})) == [".a[].b:n", ".a[].c:?"]
    clients.serve()
    if len(sys.argv) > 2:
        record(sys.argv[1], sys.argv[2])
    elif faults := compare(sys.argv[1]):
        sys.exit("\n".join(faults))


main()

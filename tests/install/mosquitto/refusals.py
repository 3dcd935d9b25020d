"""Installations that cannot be converted without a loss of protection or data."""

from pathlib import Path

import brokers
from client import Client
from dynamic_security import configure_plugin
from installation import Installation, add_users, configure, write

SOUND = """
    listener 1883
    password_file $PWD/passwd
    acl_file $PWD/acl
    persistence true
    persistence_location $PWD/
"""


def append(line):
    return lambda content: content + line.encode() + b"\n"


# The file, its change, and texts that the message must have. A change of None deletes the file.
CASES = [
    ("mosquitto.conf", append("auth_plugin /usr/lib/go-auth.so"), ["mosquitto.conf:8", "go-auth.so"]),
    ("mosquitto.conf", append("require_token true"), ["mosquitto.conf:8", "require_token"]),
    ("mosquitto.conf", append("allow_anonymous perhaps"), ["mosquitto.conf:8", "allow_anonymous"]),
    ("mosquitto.conf", append("include_dir /nonexistent"), ["/nonexistent"]),
    ("mosquitto.conf", append("listener 8883\ncertfile /nonexistent.crt\nkeyfile /nonexistent.key"), ["/nonexistent."]),
    ("mosquitto.conf", lambda _: Path("mosquitto.db").read_bytes(), ["mosquitto.conf"]),
    ("passwd", None, ["passwd"]),
    ("passwd", append("bob:$9$unknown$hash"), ["passwd:2"]),
    ("acl", None, ["acl"]),
    ("acl", append("topic forbid secret/#"), ["acl:3"]),
    ("mosquitto.db", lambda content: content[:-5], ["mosquitto.db"]),
    ("mosquitto.db", lambda content: b"SQLite format 3\0" + content, ["mosquitto.db"]),
]


class Refusals(Installation):
    def build(self):
        configure(SOUND)
        add_users("passwd", {"ann": "secret"})
        write("acl", "user ann\ntopic #\n")

    @staticmethod
    def refused(case, texts):
        before = brokers.node_files()
        status, report = brokers.import_mosquitto("--yes")
        print(f"-- {case}\n{report}")
        if status != 1 or not all(text in report for text in texts):
            yield f"{case}: exit status {status}, and the message should have {texts}"
        if brokers.node_files() != before:
            yield f"{case}: the node has changed"

    def faults(self):
        with brokers.mosquitto(), Client(1883, "ann", "secret") as ann:
            ann.publish("kept", retain=True)
            yield from self.refused("Mosquitto still runs", ["Mosquitto"])
        for number, (name, change, texts) in enumerate(CASES, 1):
            file = Path(name)
            sound = file.read_bytes()
            if change:
                file.write_bytes(change(sound))
            else:
                file.unlink()
            yield from self.refused(f"case {number}, {name}", texts)
            file.write_bytes(sound)

        configure_plugin()
        file = Path("dynamic-security.json")
        file.write_bytes(file.read_bytes()[:-40])
        yield from self.refused("half a JSON file", [file.name])

        # The same installation without a fault is accepted, but only by a node without data.
        configure(SOUND)
        yield from self.convert()
        with brokers.flockmq():
            status, report = brokers.import_mosquitto("--yes")
            if status != 1:
                yield f"a running node: {report}"
        yield from self.refused("a node with data", ["data"])

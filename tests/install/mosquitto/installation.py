"""An installation of Mosquitto, made with its own tools, and the comparison of its answers with those of FlockMQ."""

import inspect
import textwrap
import traceback
from pathlib import Path
from typing import Any, NamedTuple

import brokers
from brokers import run

# The cluster, the HTTP API and the dashboard. Only the first may be open to other hosts.
OWN_PORTS = {"*:4370", "127.0.0.1:4370", "127.0.0.1:8081", "127.0.0.1:18083"}


class Answer(NamedTuple):
    question: str
    value: Any
    # Mosquitto's answer, if the test knows it. Two brokers that both refuse everything must not pass.
    expected: Any = None
    # FlockMQ's answer, if docs/guide/migration-mosquitto.md names the difference.
    ours: Any = None


def write(name, content):
    """Writes indented text. `$PWD` stands for the directory of the installation."""
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(textwrap.dedent(content).lstrip("\n").replace("$PWD", str(Path.cwd())))


def configure(content, name="mosquitto.conf"):
    """Mosquitto stays root, as its own user may not be able to reach this directory."""
    write(name, "user root\nset_tcp_nodelay true\n" + textwrap.dedent(content).lstrip("\n"))


def add_users(file, passwords, *options):
    Path(file).touch()
    for user, password in passwords.items():
        run("mosquitto_passwd", *options, "-b", file, user, password)


def make_authority(name="ca"):
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
        "-subj", f"/CN=Authority {name}", "-keyout", f"{name}.key", "-out", f"{name}.crt")


def make_certificate(name, subject, authority="ca", extension=None):
    """Without an extension OpenSSL 3.0 writes version 1 of X.509, and so do most guides for Mosquitto."""
    # An RSA key takes much processor time, so only two certificates have one.
    kind = ["RSA"] if name in ("server", "pump") else ["EC", "-pkeyopt", "ec_paramgen_curve:P-256"]
    run("openssl", "genpkey", "-algorithm", *kind, "-out", f"{name}.key")
    run("openssl", "req", "-new", "-utf8", "-key", f"{name}.key", "-subj", subject, "-out", f"{name}.csr")
    run("openssl", "x509", "-req", "-in", f"{name}.csr", "-CA", f"{authority}.crt", "-CAkey", f"{authority}.key",
        "-CAcreateserial", "-days", "2", "-out", f"{name}.crt", *(["-extfile", "/dev/stdin"] if extension else []),
        input=extension)


class Installation:
    """A subclass writes the files in `build`. Each of its methods `ask_…` yields answers, as tuples for `Answer`."""

    # Texts that the report must have, and passwords or keys that it must not have.
    reported = ()
    secrets = ()

    def build(self):
        raise NotImplementedError

    def use(self):
        """Acts on Mosquitto before the import."""

    def ask_ports(self):
        yield "ports", sorted(brokers.listening() - OWN_PORTS)

    def answers(self):
        answers = {}
        for name, ask in inspect.getmembers(self, inspect.ismethod):
            if name.startswith("ask_"):
                try:
                    for answer in ask():
                        question = f"{name[4:]}: {answer[0]}"
                        assert question not in answers, question
                        answers[question] = Answer(*answer)
                except OSError:
                    trace = "".join(traceback.format_exc().splitlines(True)[3:])
                    answers[f"{name[4:]}: error"] = Answer(name, trace, expected="none")
        return answers

    def convert(self):
        before = brokers.node_files()
        status, report = brokers.import_mosquitto()
        assert status == 0, report
        assert brokers.node_files() == before, "a report has changed the node"
        status, report = brokers.import_mosquitto("--yes")
        assert status == 0, report
        print(report)
        yield from (f"the report lacks {text!r}" for text in self.reported if text not in report)
        yield from (f"the report has the secret {text!r}" for text in self.secrets if text in report)

    def faults(self):
        """Yields each wrong answer."""
        with brokers.mosquitto():
            self.use()
        # The import comes first, as the questions change Mosquitto's database.
        yield from self.convert()
        with brokers.mosquitto():
            theirs = self.answers()
        with brokers.flockmq():
            ours = self.answers()
            yield from (f"port {port} takes the shipped password" for port in (8081, 18083) if brokers.takes_shipped_password(port))
        yield from (line for line in Path("node.log").read_text().splitlines() if line.startswith("WARNING"))
        for question, answer in (ours | theirs).items():
            their_value, our_value = (side[question].value if question in side else "not asked" for side in (theirs, ours))
            if answer.expected is not None and their_value != answer.expected and question in theirs:
                yield f"{question}\n  expected:  {answer.expected}\n  Mosquitto: {their_value}"
            elif our_value == (their_value if answer.ours is None else answer.ours):
                print(f"ok: {question}: {our_value}")
            elif question in ours:
                yield f"{question}\n  Mosquitto: {their_value}\n  FlockMQ:   {our_value}"

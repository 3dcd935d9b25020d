"""The clients and the web server that give the lists of a node their items."""

import socket
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Refusing(BaseHTTPRequestHandler):
    """Makes a dead letter of each record."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_error(400)

    def log_message(self, *_: object) -> None:
        pass


def serve() -> None:
    threading.Thread(target=ThreadingHTTPServer(("", 8099), Refusing).serve_forever, daemon=True).start()


def text(words: str) -> bytes:
    return len(words).to_bytes(2, "big") + words.encode()


class Client:
    """A client of MQTT 3.1.1 without a keep-alive. Its packets are shorter than 128 bytes."""

    def __init__(self, name: str, is_clean: bool) -> None:
        self.socket = socket.create_connection(("127.0.0.1", 1883), timeout=180)
        self.stream = self.socket.makefile("rb")
        flags = 0xC2 if is_clean else 0xC0
        code = self.ask(0x10, text("MQTT") + bytes([4, flags, 0, 0]) + text(name) + text("joe") + text("secret"), 0x20)[1]
        if code != 0:
            raise ConnectionError(f"{name} is refused with {code}")

    def ask(self, kind: int, body: bytes, answer: int) -> bytes:
        self.socket.sendall(bytes([kind, len(body)]) + body)
        while True:
            head = self.stream.read(2)
            if len(head) < 2:
                raise ConnectionError("the node has closed the connection")
            rest = self.stream.read(head[1])
            if head[0] == answer:
                return rest

    def subscribe(self, topic: str) -> None:
        self.ask(0x82, b"\0\1" + text(topic) + b"\1", 0x90)

    def publish(self, topic: str, is_retained: bool = False) -> None:
        self.ask(0x32 | is_retained, text(topic) + b"\0\1x", 0x40)

    def close(self) -> None:
        self.socket.shutdown(socket.SHUT_RDWR)

    def leave(self) -> None:
        """Sends a DISCONNECT, and waits until the node has closed the connection."""
        self.socket.sendall(b"\xe0\0")
        self.stream.read()


class Clients:
    """Each method is a step that the lists of requests name."""

    def connect(self) -> None:
        self.main = Client("c1", is_clean=False)
        self.main.subscribe("$share/g/s")
        Client("away", is_clean=False).close()
        # A rebalance needs uneven nodes.
        self.others = [Client(name, is_clean=True) for name in ("c2", "c3", "c4")]

    def backlog(self) -> None:
        waiting = Client("waiting", is_clean=False)
        for topic in ("queued", "$share/h/queued"):
            waiting.subscribe(topic)
        waiting.leave()
        # No client acknowledges a message, so this one stays in flight.
        self.main = Client("c1", is_clean=False)
        self.main.subscribe("unanswered")
        for topic in ("queued", "unanswered"):
            self.main.publish(topic)

    def declared(self) -> None:
        self.main = Client("c1", is_clean=False)
        self.main.publish("dev/1")
        # A client of MQTT 5.0 sends a job that expires after a second, and so becomes a dead letter.
        subprocess.run("mosquitto_pub -V 5 -u joe -P secret -q 1 -t jobs/1 -m x -D publish message-expiry-interval 1".split(), check=True)

    def traffic(self) -> None:
        # An election on a slow machine may have ended the connection.
        self.main = Client("c1", is_clean=False)
        self.main.subscribe("mine")
        for topic in ("$delayed/600/later", "ruled", "t"):
            self.main.publish(topic)
        self.main.publish("kept", is_retained=True)
        # The registration of the LwM2M device `meter`, with the object 3.
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as device:
            device.sendto(b"\x40\x02\0\1\xb2rd\x48ep=meter\x09lwm2m=1.0\x06lt=900\xff</3/0>", ("127.0.0.1", 5683))

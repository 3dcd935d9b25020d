"""One Kafka broker for tests: the mock cluster of Debian's librdkafka, behind a front with some rules of a real broker.

The front adds TLS, SASL, a limit of size, and the check of sequence numbers. A client that connects to the mock itself sees none of them.

Usage: kafka.py PORT [tls] [sasl]

The topic `kind-missing` does not exist.

It writes the address of the mock to the file `mock`, and a line for each stored batch to standard output. These files change it:
    down     ends each connection
    lose     loses the answer to the next stored batch, and is removed
    fail     answers the next batch with an unknown error, and is removed
    limit    refuses a batch above 10,000 bytes
"""

import ctypes
import hashlib
import hmac
import socket
import ssl
import sys
import threading
from base64 import b64decode, b64encode
from collections.abc import Generator
from pathlib import Path
from struct import pack, unpack_from

PRODUCE, METADATA, FIND_COORDINATOR, SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 0, 3, 10, 17, 18, 36
UNKNOWN_ERROR, TOO_LARGE, UNSUPPORTED_VERSION, OUT_OF_ORDER, LOGIN_FAILED = -1, 10, 35, 45, 58
UNKNOWN_TOPIC = 3
USER, PASSWORD = b"joe", b"open sesame"
HOST, PORT = "127.0.0.1", int(sys.argv[1])

Login = Generator[bytes, bytes, None]
# The next sequence number for each producer id, epoch, topic and partition.
sequences: dict[tuple[int, int, bytes, int], int] = {}
producing = threading.Lock()


def start_mock() -> int:
    library = ctypes.CDLL("librdkafka.so.1")
    library.rd_kafka_new.restype = library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
    library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
    client = ctypes.c_void_p(library.rd_kafka_new(0, None, None, ctypes.c_size_t(0)))
    cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(client, 1))
    library.rd_kafka_mock_topic_set_error(cluster, b"kind-missing", UNKNOWN_TOPIC)
    address = library.rd_kafka_mock_cluster_bootstraps(cluster).decode()
    Path("mock").write_text(address)
    return int(address.split(":")[1])


def read(peer: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        if not (more := peer.recv(min(count - len(data), 65536))):
            raise ConnectionError
        data += more
    return data


def receive(peer: socket.socket) -> bytes:
    return read(peer, int.from_bytes(read(peer, 4), "big"))


def sized(data: bytes) -> bytes:
    return pack(">i", len(data)) + data


def split_text(data: bytes) -> tuple[bytes, bytes]:
    end = 2 + max(0, unpack_from(">h", data)[0])
    return data[2:end], data[end:]


def consume(file: str) -> bool:
    if found := Path(file).exists():
        Path(file).unlink()
    return found


class Connection:
    def __init__(self, mock: socket.socket) -> None:
        self.mock = mock
        self.is_admitted = "sasl" not in sys.argv

    def answer(self, request: bytes) -> bytes | None:
        key, version = unpack_from(">hh", request)
        _, body = split_text(request[8:])
        if Path("down").exists():
            raise ConnectionError
        if key == API_VERSIONS:
            if version > 2:
                return pack(">hi3h", UNSUPPORTED_VERSION, 1, API_VERSIONS, 0, 2)
            known = self.ask(request)
            return pack(">hi6h", 0, unpack_from(">hi", known)[1] + 2, SASL_HANDSHAKE, 0, 1, SASL_AUTHENTICATE, 0, 0) + known[6:]
        if key == SASL_HANDSHAKE:
            mechanism, _ = split_text(body)
            self.login = self.plain() if mechanism == b"PLAIN" else self.scram("sha" + mechanism[-3:].decode())
            next(self.login)
            return pack(">hi", 0, 1) + body
        if key == SASL_AUTHENTICATE:
            try:
                return pack(">hh", 0, -1) + sized(self.login.send(body[4:]))
            except StopIteration:
                return pack(">hh11si", LOGIN_FAILED, 11, b"wrong login", 0)
        if not self.is_admitted:
            raise ConnectionError
        if key == PRODUCE:
            with producing:
                return self.produce(request, split_text(body)[1])
        if key in (METADATA, FIND_COORDINATOR):
            return self.ask(request).replace(HOST.encode() + pack(">i", MOCK_PORT), HOST.encode() + pack(">i", PORT))
        return self.ask(request)

    def ask(self, request: bytes) -> bytes:
        self.mock.sendall(sized(request))
        return receive(self.mock)[4:]

    def plain(self) -> Login:
        if (yield b"").split(b"\0")[1:] == [USER, PASSWORD]:
            self.is_admitted = True
            yield b""

    def scram(self, digest: str) -> Login:
        """RFC 5802."""
        first = (yield b"").removeprefix(b"n,,")
        user, nonce = first.split(b",")
        challenge = nonce + b"server,s=" + b64encode(b"salt") + b",i=4096"
        last, proof = (yield challenge).split(b",p=")
        salted, signed = hashlib.pbkdf2_hmac(digest, PASSWORD, b"salt", 4096), b",".join([first, challenge, last])
        key = hmac.digest(salted, b"Client Key", digest)
        signature = hmac.digest(hashlib.new(digest, key).digest(), signed, digest)
        if user == b"n=" + USER and b64decode(proof) == bytes(a ^ b for a, b in zip(key, signature)):
            self.is_admitted = True
            yield b"v=" + b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest))

    def produce(self, request: bytes, body: bytes) -> bytes | None:
        """Version 7, with one batch for one partition, as librdkafka sends it."""
        (acks,), (topic, rest) = unpack_from(">h", body), split_text(body[10:])
        partition, size, attributes, producer, epoch, sequence, count = unpack_from(">4xii21xh20xqhii", rest)
        stream = (producer, epoch, topic, partition)

        def result(error: int) -> bytes:
            return pack(">ih", 1, len(topic)) + topic + pack(">iihqqqi", 1, partition, error, 0, -1, 0, 0)

        if size > 10_000 and Path("limit").exists():
            return result(TOO_LARGE)
        if producer >= 0 and sequence != (expected := sequences.get(stream, 0)):
            return result(OUT_OF_ORDER if sequence > expected else 0)
        if consume("fail"):
            return result(UNKNOWN_ERROR)
        sequences[stream] = sequence + count
        print(f"{topic.decode()} acks={acks} codec={attributes & 7} idempotent={producer >= 0}", flush=True)
        answer = self.ask(request)
        if consume("lose"):
            raise ConnectionError
        return answer if acks else None


def serve(client: socket.socket) -> None:
    try:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if "tls" in sys.argv:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain("server.pem", "key.pem")
            context.load_verify_locations("ca.pem")
            context.verify_mode = ssl.CERT_NONE if "sasl" in sys.argv else ssl.CERT_REQUIRED
            client = context.wrap_socket(client, server_side=True)
        with socket.create_connection((HOST, MOCK_PORT)) as mock:
            connection = Connection(mock)
            while request := receive(client):
                if (answer := connection.answer(request)) is not None:
                    client.sendall(sized(request[4:8] + answer))
    except OSError:
        client.close()


MOCK_PORT = start_mock()
listener = socket.create_server((HOST, PORT))
while True:
    threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

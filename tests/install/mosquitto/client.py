"""A blocking MQTT client over TCP, TLS, PSK and WebSocket. It reports each code of the broker, and never reconnects."""

import socket
import ssl
import subprocess
from dataclasses import dataclass

# The longest wait for an answer, in seconds.
PATIENCE = 25
CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBACK, UNSUBACK, PINGRESP, DISCONNECT = 2, 3, 4, 5, 6, 7, 9, 11, 13, 14
NOT_AUTHORIZED = 0x87
CLOSED = "closed"
# The name and the size of each property of MQTT 5.0. A size of 0 stands for a text.
PROPERTIES = {
    0x01: ("format", 1), 0x02: ("expiry", 4), 0x03: ("content_type", 0), 0x08: ("response_topic", 0), 0x09: ("correlation", 0),
    0x0B: ("subscription_id", 1), 0x11: ("session_expiry", 4), 0x12: ("assigned_id", 0), 0x13: ("keepalive", 2),
    0x1F: ("reason", 0), 0x21: ("receive_max", 2), 0x22: ("alias_max", 2), 0x24: ("qos_max", 1), 0x25: ("retain_available", 1),
    0x26: ("user", 0), 0x27: ("packet_max", 4), 0x28: ("wildcards", 1), 0x29: ("subscription_ids", 1), 0x2A: ("shared", 1),
}


def text(value):
    data = value.encode()
    return len(data).to_bytes(2, "big") + data


def with_length(data):
    length, head = len(data), b""
    while length > 127:
        head, length = head + bytes([length & 127 | 128]), length >> 7
    return head + bytes([length]) + data


def encode_properties(values):
    data = b""
    for number, (name, size) in PROPERTIES.items():
        if name in values:
            parts = values[name] if name == "user" else [values[name]]
            data += bytes([number]) + b"".join(part.to_bytes(size, "big") if size else text(part) for part in parts)
    return with_length(data)


def read_length(take):
    length = 0
    for shift in (0, 7, 14, 21):
        byte = take(1)[0]
        length |= (byte & 127) << shift
        if byte < 128:
            break
    return length


class Reader:
    """The bytes of a packet that are not decoded yet."""

    def __init__(self, data):
        self.rest = data

    def take(self, count):
        head, self.rest = self.rest[:count], self.rest[count:]
        return head

    def number(self, size):
        return int.from_bytes(self.take(size), "big")

    def text(self):
        return self.take(self.number(2)).decode()

    def properties(self):
        body, values = Reader(self.take(read_length(self.take))), {}
        while body.rest:
            name, size = PROPERTIES[body.number(1)]
            values[name] = (body.text(), body.text()) if name == "user" else body.number(size) if size else body.text()
        return values


def tcp(port):
    stream = socket.create_connection(("127.0.0.1", port), PATIENCE)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return stream


def tls(name=None, newest=ssl.TLSVersion.TLSv1_3):
    """A transport that trusts ca.crt, and shows the certificate NAME.crt."""
    context = ssl.create_default_context(cafile="ca.crt")
    context.maximum_version = newest
    if name:
        context.load_cert_chain(f"{name}.crt", f"{name}.key")
    return lambda port: context.wrap_socket(tcp(port), server_hostname="localhost")


def psk(identity, key):
    """A transport through OpenSSL's program, as Python 3.11 has no pre-shared keys. The program ends with the stream."""

    def connect(port):
        ours, theirs = socket.socketpair()
        options = ["-quiet", "-no_ign_eof", "-nocommands", "-tls1_2", "-cipher", "PSK", "-psk_identity", identity, "-psk", key]
        with theirs:
            command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", *options]
            subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=subprocess.DEVNULL)
        ours.settimeout(PATIENCE)
        return ours

    return connect


class WebSocket:
    """A stream of binary frames."""

    def __init__(self, stream, path, protocol):
        self.stream, self.input = stream, stream.makefile("rb")
        stream.sendall(
            f"GET {path} HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            f"Origin: https://app.example.com\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
            f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: {protocol}\r\n\r\n".encode()
        )
        if b" 101 " not in self.input.readline():
            raise ConnectionError("no upgrade")
        while self.input.readline().strip():
            pass

    def sendall(self, data):
        size = len(data)
        code, extra = (size, 0) if size < 126 else (126, 2) if size < 65536 else (127, 8)
        # A mask of zeros leaves the payload as it is.
        self.stream.sendall(bytes([0x82, 0x80 | code]) + (size.to_bytes(extra, "big") if extra else b"") + bytes(4) + data)

    def recv(self, _):
        head = self.input.read(2)
        if len(head) < 2 or head[0] & 15 == 8:
            return b""
        size = head[1] if head[1] < 126 else int.from_bytes(self.input.read(2 if head[1] == 126 else 8), "big")
        return self.input.read(size)

    def close(self):
        self.input.close()
        self.stream.close()


def websocket(path, over=tcp, protocol="mqtt"):
    return lambda port: WebSocket(over(port), path, protocol)


@dataclass
class Message:
    topic: str
    payload: str
    qos: int
    is_retained: bool
    properties: dict

    def __str__(self):
        return f"{self.topic} {self.payload} q{self.qos}" + " retained" * self.is_retained


class Client:
    """A connection. `code` is that of the CONNACK, or CLOSED."""

    def __init__(self, port, user=None, password=None, *, id="", version=5, clean=True, keepalive=600, will=None, over=tcp,
                 **properties):
        self.version, self.buffer, self.last_id, self.inbox = version, bytearray(), 0, []
        self.stream, self.code, self.has_session, self.limits = None, CLOSED, False, {}
        self.acknowledges = True
        flags = (user is not None) << 7 | (password is not None) << 6 | bool(will) * 0x0C | clean << 1
        body = text("MQIsdp" if version == 3 else "MQTT") + bytes([version, flags]) + keepalive.to_bytes(2, "big")
        body += self.encode(properties) + text(id) + (self.encode({}) + text(will) + text("will") if will else b"")
        try:
            self.stream = over(port)
            self.send(0x10, body + b"".join(text(part) for part in (user, password) if part is not None))
            answer = self.wait_for(CONNACK)
        except (ConnectionError, ssl.SSLError):
            return
        self.has_session, self.code = answer.number(1) == 1, answer.number(1)
        self.limits = answer.properties() if version == 5 and answer.rest else {}

    def __enter__(self):
        if self.code != 0:
            raise ConnectionError(f"the CONNECT was answered with {self.code}")
        return self

    def __exit__(self, *_):
        self.close()

    def encode(self, properties):
        return encode_properties(properties) if self.version == 5 else b""

    def send(self, first, body):
        self.stream.sendall(bytes([first]) + with_length(body))

    def next_id(self):
        self.last_id += 1
        return self.last_id.to_bytes(2, "big")

    def take(self, count):
        while len(self.buffer) < count:
            data = self.stream.recv(1 << 20)
            if not data:
                raise ConnectionError(CLOSED)
            self.buffer += data
        head = bytes(self.buffer[:count])
        del self.buffer[:count]
        return head

    def read(self):
        """Returns the type and the body of the next packet. A message is acknowledged, and goes into the inbox."""
        first = self.take(1)[0]
        kind, qos, body = first >> 4, first >> 1 & 3, Reader(self.take(read_length(self.take)))
        if kind == PUBLISH:
            topic, packet_id = body.text(), body.take(2 if qos else 0)
            properties = body.properties() if self.version == 5 else {}
            self.inbox.append(Message(topic, body.rest.decode(), qos, first & 1 == 1, properties))
            if qos and self.acknowledges:
                self.send(PUBACK << 4 if qos == 1 else PUBREC << 4, packet_id)
        elif kind == PUBREL:
            self.send(PUBCOMP << 4, body.take(2))
        elif kind == DISCONNECT:
            raise ConnectionError(f"DISCONNECT {body.number(1):#x}")
        return kind, body

    def wait_for(self, wanted):
        while True:
            kind, body = self.read()
            if kind == wanted:
                return body

    def subscribe(self, topic_filter, options=1, **properties):
        """Returns the code of the SUBACK."""
        self.send(0x82, self.next_id() + self.encode(properties) + text(topic_filter) + bytes([options]))
        return self.wait_for(SUBACK).rest[-1]

    def unsubscribe(self, topic_filter):
        self.send(0xA2, self.next_id() + self.encode({}) + text(topic_filter))
        return self.wait_for(UNSUBACK).rest[-1]

    def publish(self, topic, payload="x", qos=1, retain=False, **properties):
        """Returns the code of the acknowledgement, with 0 for "no subscribers", or CLOSED."""
        packet_id = self.next_id() if qos else b""
        try:
            self.send(0x30 | qos << 1 | retain, text(topic) + packet_id + self.encode(properties) + payload.encode())
            code = sum(self.wait_for(PUBACK if qos == 1 else PUBREC).rest[2:3]) if qos else 0
            if qos == 2 and code < 0x80:
                self.send(0x62, packet_id)
                self.wait_for(PUBCOMP)
        except (ConnectionError, ssl.SSLError):
            return CLOSED
        return code if code >= 0x80 else 0

    def ping(self):
        self.send(0xC0, b"")
        self.wait_for(PINGRESP)

    def message(self):
        while not self.inbox:
            self.read()
        return self.inbox.pop(0)

    def until_end(self):
        """Returns the messages before the one with the payload `end`."""
        messages = []
        while (message := self.message()).payload != "end":
            messages.append(message)
        return messages

    def close(self):
        """Disconnects, and waits until the broker has closed the connection."""
        try:
            if self.code == 0:
                # The broker may wait for acknowledgements of QoS 2.
                self.ping()
                self.send(0xE0, b"")
                while not isinstance(self.stream, WebSocket):
                    self.read()
        except (ConnectionError, ssl.SSLError):
            pass
        self.drop()

    def drop(self):
        """Closes the socket without a DISCONNECT."""
        if self.stream:
            self.stream.close()


def login(*arguments, **options):
    """Returns the answer to a CONNECT."""
    client = Client(*arguments, **options)
    client.close()
    return client.code


def lines(messages):
    return [str(message) for message in messages]


def received(publisher, subscriber, topics, end):
    """Publishes to the topics, and returns those that arrive. The subscriber must get the topic `end`."""
    for topic in topics:
        publisher.publish(topic)
    publisher.publish(end, "end")
    return [message.topic for message in subscriber.until_end()]


def writable(client, topics):
    return [topic for topic in topics if client.publish(topic) == 0]

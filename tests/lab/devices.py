"""Devices of MQTT 3.1.1 with persistent sessions and wills. Each sends itself messages with QoS 1 until the process ends.

Arguments: HOST COUNT. Prints `ID took MS` for each message that is acknowledged and delivered, and `ID lost` for each lost connection.
"""

import itertools
import os
import socket
import struct
import sys
import threading
import time
from typing import BinaryIO

CONNECT, PUBLISH, PUBACK, SUBSCRIBE = 0x10, 0x32, 0x40, 0x82
# A will with QoS 1, and no clean session.
FLAGS = 0x0C
KEEP_ALIVE = 120


def text(value: str) -> bytes:
    return struct.pack("!H", len(value)) + value.encode()


def packet(first: int, body: bytes) -> bytes:
    """All packets here are shorter than 128 bytes."""
    return bytes([first, len(body)]) + body


def receive(stream: BinaryIO) -> tuple[int, bytes]:
    head = stream.read(2)
    body = stream.read(head[1]) if len(head) == 2 else b""
    if len(head) < 2 or len(body) < head[1]:
        raise ConnectionError("closed")
    return head[0], body


def report(line: str) -> None:
    os.write(1, f"{line}\n".encode())


class Device:
    def __init__(self, host: str, name: str) -> None:
        self.host, self.name = host, name
        self.numbers = itertools.count(1)
        self.last_at = time.monotonic()

    def run(self) -> None:
        while True:
            try:
                with socket.create_connection((self.host, 1883)) as conn, conn.makefile("rb") as stream:
                    self.serve(conn, stream)
            except OSError:
                report(f"{self.name} lost")
                time.sleep(0.1)

    def serve(self, conn: socket.socket, stream: BinaryIO) -> None:
        names = text(self.name) + text(f"wills/{self.name}") + text("gone")
        conn.sendall(packet(CONNECT, text("MQTT") + struct.pack("!BBH", 4, FLAGS, KEEP_ALIVE) + names))
        if receive(stream)[1][1] != 0:
            raise ConnectionError("refused")
        topic = text(f"t/{self.name}")
        conn.sendall(packet(SUBSCRIBE, b"\0\1" + topic + b"\1"))
        for number in self.numbers:
            payload = str(number).encode()
            conn.sendall(packet(PUBLISH, topic + struct.pack("!H", 2 + number % 60000) + payload))
            is_acknowledged = is_delivered = False
            while not (is_acknowledged and is_delivered):
                first, body = receive(stream)
                is_acknowledged |= first == PUBACK
                if first >> 4 == PUBLISH >> 4:
                    conn.sendall(packet(PUBACK, body[len(topic) : len(topic) + 2]))
                    is_delivered |= body[len(topic) + 2 :] == payload
            report(f"{self.name} took {round((time.monotonic() - self.last_at) * 1000)}")
            time.sleep(0.1)
            self.last_at = time.monotonic()


for n in range(int(sys.argv[2])):
    threading.Thread(target=Device(sys.argv[1], f"device-{n}").run).start()

#!/usr/bin/env python3
"""Lets a real Mosquitto write a sample database. Usage: unshare -rn make.py PROGRAM OUTPUT [LINE_OF_THE_CONFIGURATION...]"""
import os, shutil, socket, struct, subprocess, sys, tempfile, time

YEARS = 60 * 365 * 86400


def text(value):
    return struct.pack(">H", len(value)) + value.encode()


class Client:
    def __init__(self, name, port=1883, expiry=None, user=None, clean=False):
        """Speaks MQTT 5.0 if there is an expiry, and else 3.1.1."""
        self.socket, self.is_v5 = socket.create_connection(("127.0.0.1", port), 5), expiry is not None
        head = text("MQTT") + bytes([5 if self.is_v5 else 4, bool(user) << 7 | clean << 1, 0, 60])
        properties = self.properties(b"\x11" + struct.pack(">I", expiry or 0))
        self.send(0x10, head + properties + text(name) + (text(user) if user else b""))
        self.read(0x20)

    def properties(self, raw=b""):
        return bytes([len(raw)]) + raw if self.is_v5 else b""

    def send(self, first, body):
        self.socket.sendall(bytes([first, len(body)]) + body)

    def read(self, kind):
        first, length = self.socket.recv(2, socket.MSG_WAITALL)
        assert first & 0xF0 == kind, first
        return self.socket.recv(length, socket.MSG_WAITALL) if length else b""

    def subscribe(self, topic, options, properties=b""):
        self.send(0x82, b"\0\1" + self.properties(properties) + text(topic) + bytes([options]))
        self.read(0x90)
        return self

    def publish(self, topic, payload, qos, retain=False, properties=b"", release=True):
        self.send(0x30 | qos << 1 | retain, text(topic) + b"\0\x4d" + self.properties(properties) + payload.encode())
        self.read(0x40 if qos == 1 else 0x50)
        if qos == 2 and release:
            self.send(0x62, b"\0\x4d")
            self.read(0x70)

    def leave(self):
        self.send(0xE0, b"")
        self.socket.recv(1)


def fill():
    publisher = Client("publisher", expiry=0, clean=True)
    Client("plain", user="joe").subscribe("a/#", 1).subscribe("/x//+", 2).subscribe("$SYS/none", 0).leave()
    Client("modern", expiry=YEARS).subscribe("a/+", 0x0E, b"\x0b\x07").subscribe("$share/g/s", 1).leave()
    Client("tenant", port=1884).subscribe("t/#", 1).leave()
    Client("brief", expiry=600).subscribe("a/#", 1).leave()
    slow = Client("slow").subscribe("f", 2)
    for payload, qos in [("released", 2), ("sent2", 2), ("sent1", 1)]:
        publisher.publish("f", payload, qos)
        slow.read(0x30)
    slow.send(0x50, b"\0\1")
    slow.read(0x60)
    slow.leave()
    publisher.publish("f", "queued", 2)
    properties = b"\x01\x01\x02" + struct.pack(">I", YEARS) + b"\x03" + text("text/plain") + b"\x08" + text("reply")
    publisher.publish("a/1", "one", 2, True, properties + b"\x09" + text("id") + b"\x26" + text("k") + text("v"))
    publisher.publish("a/2", "same", 1)
    publisher.publish("a/2", "same", 1)
    publisher.publish("a/3", "fleeting", 1, True, b"\x02" + struct.pack(">I", 600))
    publisher.publish("site/t/1", "mounted", 1)
    sender = Client("sender")
    sender.publish("a/4", "unreleased", 2, True, release=False)
    sender.leave()


with tempfile.TemporaryDirectory() as folder:
    lines = ["user root", "allow_anonymous true", "persistence true", f"persistence_location {folder}/", *sys.argv[3:]]
    lines += ["listener 1883 127.0.0.1", "listener 1884 127.0.0.1", "mount_point site/", ""]
    with open(f"{folder}/conf", "w") as conf:
        conf.write("\n".join(lines))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    broker = subprocess.Popen([sys.argv[1], "-c", conf.name], stderr=subprocess.DEVNULL)
    try:
        time.sleep(1)
        fill()
    finally:
        broker.terminate()
        broker.wait()
    shutil.copyfile(os.path.join(folder, "mosquitto.db"), sys.argv[2])

"""Devices with a password each.

Usage: fleet.py COUNT          prints them as a file for `users import --hash pbkdf2,sha256,2`
       fleet.py COUNT HOST     connects them, prints a line, and waits until the node ends
"""
import hashlib, resource, socket, sys

BATCH = 500
devices = [(b"device-%d" % n, b"password-%d" % n) for n in range(int(sys.argv[1]))]


def connect(name, password):
    body = b"\0\4MQTT\4\xc2\0\0" + b"".join(bytes([0, len(text)]) + text for text in (name, name, password))
    connection = socket.create_connection((sys.argv[2], 1883), timeout=120)
    connection.sendall(bytes([0x10, len(body)]) + body)
    return connection


if len(sys.argv) == 2:
    print("user_id,salt,password_hash")
    for name, password in devices:
        print(name.decode(), name.decode(), hashlib.pbkdf2_hmac("sha256", password, name, 2).hex(), sep=",")
    sys.exit()

resource.setrlimit(resource.RLIMIT_NOFILE, (len(devices) + 100,) * 2)
connections = []
for first in range(0, len(devices), BATCH):
    connections += [connect(*device) for device in devices[first : first + BATCH]]
    for connection in connections[first:]:
        connack = connection.recv(4)
        assert connack == b"\x20\2\0\0", connack
print(len(connections), "devices", flush=True)
try:
    connections[0].recv(1)
except OSError:
    pass

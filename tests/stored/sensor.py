"""An MQTT-SN device with a persistent session.

Usage: sensor.py HOST register TOPIC...     prints the id of each topic
       sensor.py HOST publish ID...         publishes each id to its topic, without registering it
"""

import socket
import sys

host, verb, *arguments = sys.argv[1:]
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.settimeout(30)
udp.connect((host, 1884))


def ask(packet: bytes) -> bytes:
    """Returns the answer. Both packets are without their length."""
    udp.send(bytes([len(packet) + 1]) + packet)
    return udp.recv(255)[1:]


def expect(packet: bytes, answer: bytes) -> None:
    got = ask(packet)
    assert got == answer, f"{packet!r} got {got!r}, not {answer!r}"


expect(b"\x04\x00\x01\x02\x58sensor", b"\x05\x00")
for number, argument in enumerate(arguments, 1):
    message_id = number.to_bytes(2, "big")
    if verb == "register":
        regack = ask(b"\x0a\x00\x00" + message_id + argument.encode())
        assert regack[0] == 0x0B and regack[5] == 0, regack
        print(argument, int.from_bytes(regack[1:3], "big"))
    else:
        ids = int(argument).to_bytes(2, "big") + message_id
        expect(b"\x0c\x20" + ids + argument.encode(), b"\x0d" + ids + b"\x00")
expect(b"\x18", b"\x18")

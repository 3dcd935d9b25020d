"""Compares the decoders and encoders of rules with Google's library and cbor2. Usage: payloads.py PORT SEED"""
import base64
import json
import math
import queue
import random
import struct
import sys
from typing import Any

import cbor2
import paho.mqtt.client as mqtt
from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from payloads_pb2 import All

COUNT = 500
SINGLE_MAX = 3.4028234663852886e38
rng = random.Random(int(sys.argv[2]))
answers: "queue.Queue[bytes]" = queue.Queue()
client = mqtt.Client()
client.on_message = lambda _client, _data, message: answers.put(message.payload)
client.connect("127.0.0.1", int(sys.argv[1]))
client.subscribe("out")
client.loop_start()


def ask(topic: str, payload: bytes) -> bytes:
    client.publish(topic, payload)
    return answers.get(timeout=30)


def integer(low: int, high: int) -> int:
    return rng.choice([low, high, 0, 1, rng.randint(low, high), rng.randint(low, high) >> rng.randrange(64)])


def number(layout: str) -> float:
    any_bits = struct.unpack(layout, rng.randbytes(struct.calcsize(layout)))[0]
    return rng.choice([math.nan, math.inf, -math.inf, 0.0, round(rng.uniform(-99, 99), 2), any_bits, any_bits])


def text() -> str:
    return "".join(rng.choices("a\"\\\0\né🌡", k=rng.choice([0, 3, 30])))


def scalar(field: Field) -> Any:
    return {
        Field.CPPTYPE_DOUBLE: lambda: number("d"),
        Field.CPPTYPE_FLOAT: lambda: number("f"),
        Field.CPPTYPE_INT32: lambda: integer(-(2**31), 2**31 - 1),
        Field.CPPTYPE_INT64: lambda: integer(-(2**63), 2**63 - 1),
        Field.CPPTYPE_UINT32: lambda: integer(0, 2**32 - 1),
        Field.CPPTYPE_UINT64: lambda: integer(0, 2**64 - 1),
        Field.CPPTYPE_BOOL: lambda: rng.random() < 0.5,
        Field.CPPTYPE_ENUM: lambda: rng.choice([-1, 0, 1, 77]),
        Field.CPPTYPE_STRING: lambda: rng.randbytes(rng.randrange(9)) if field.type == Field.TYPE_BYTES else text(),
    }[field.cpp_type]()


def seeded_message(depth: int) -> All:
    message = All()
    for field in rng.sample(list(All.DESCRIPTOR.fields), rng.randrange(20)):
        slot, count = getattr(message, field.name), range(rng.randrange(3))
        if field.name == "at":
            slot.seconds, slot.nanos = integer(-62135596800, 253402300799), integer(0, 999999999)
        elif field.name == "by_number":
            slot.update({integer(-(2**63), 2**63 - 1): rng.choice([-1, 0, 1]) for _ in count})
        elif field.message_type and depth > 0:
            for _ in count:
                inner = slot[text()] if field.name == "by_name" else slot.add() if field.name == "many" else slot
                inner.CopyFrom(seeded_message(depth - 1))
        elif not field.message_type and field.label == Field.LABEL_REPEATED:
            slot.extend(scalar(field) for _ in count)
        elif not field.message_type:
            setattr(message, field.name, scalar(field))
    return message


def plain(value: Any) -> Any:
    """Returns a value of Python in the form that the manual gives it in a rule."""
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, float) and not math.isfinite(value):
        return json.dumps(value)
    if isinstance(value, dict):
        return {str(plain(key)): plain(item) for key, item in value.items()}
    return [plain(item) for item in value] if isinstance(value, list) else value


def check_value(field: Field, value: Any, found: Any) -> None:
    if isinstance(value, Timestamp):
        parsed = Timestamp()
        parsed.FromJsonString(found)
        assert parsed == value, (value, found)
    elif isinstance(value, Message):
        check_message(value, found)
    elif field.enum_type and value in field.enum_type.values_by_number:
        assert found == field.enum_type.values_by_number[value].name, (field.name, value, found)
    else:
        single = struct.unpack("f", struct.pack("f", found))[0] if field.type == Field.TYPE_FLOAT and math.isfinite(value) else found
        assert single == plain(value), (field.name, value, found)


def check_message(message: Message, found: dict[str, Any]) -> None:
    present = [it for it in message.DESCRIPTOR.fields if not it.has_presence or message.HasField(it.name)]
    assert set(found) == {it.name for it in present}, found
    for field in present:
        value, ours = getattr(message, field.name), found[field.name]
        if field.label != Field.LABEL_REPEATED:
            check_value(field, value, ours)
        elif isinstance(ours, dict):
            assert len(ours) == len(value)
            for key in value:
                check_value(field.message_type.fields_by_name["value"], value[key], ours[str(key)])
        else:
            for item, our_item in zip(value, ours, strict=True):
                check_value(field, item, our_item)


def seeded_item(depth: int) -> Any:
    kinds = [text, lambda: integer(-(2**64), 2**64), lambda: integer(-(2**200), 2**200), lambda: number(rng.choice("efd"))]
    kinds += [lambda: rng.randbytes(rng.randrange(40)), lambda: rng.choice([None, True, False])]
    if depth > 0:
        kinds += 3 * [lambda: [seeded_item(depth - 1) for _ in range(rng.randrange(5))]]
        kinds += 3 * [lambda: {rng.choice([text(), rng.randint(-9, 999)]): seeded_item(depth - 1) for _ in range(rng.randrange(5))}]
    return rng.choice(kinds)()


def is_same(found: Any, value: Any) -> bool:
    """A float that was sent with 32 bits may come as another decimal with those bits."""
    if isinstance(value, dict):
        return found.keys() == value.keys() and all(is_same(found[key], item) for key, item in value.items())
    if isinstance(value, list):
        return all(is_same(*pair) for pair in zip(found, value, strict=True))
    is_single = isinstance(value, float) and b"\xfa" + struct.pack(">f", max(-SINGLE_MAX, min(value, SINGLE_MAX))) == cbor2.dumps(value, canonical=True)
    return bool(found == value or (is_single and struct.pack("f", found) == struct.pack("f", value)))


for _ in range(COUNT):
    # Two messages in a row are merged.
    payload = b"".join(seeded_message(2).SerializeToString() for _ in range(rng.randint(1, 2)))
    values = json.loads(ask("protobuf/json", payload))
    check_message(All.FromString(payload), values)
    check_message(All.FromString(bytes.fromhex(ask("protobuf/again", payload).decode())), values)

    item = [seeded_item(3)]
    payload = cbor2.dumps(item, canonical=rng.random() < 0.5)
    values = json.loads(ask("cbor/json", payload))
    assert is_same(values, plain(item)), payload.hex()
    assert cbor2.loads(bytes.fromhex(ask("cbor/again", payload).decode())) == values, payload.hex()
print(f"ok: {COUNT} messages of each format")

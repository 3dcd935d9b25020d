"""Replays the numbers 1 to 100 with the ways in which Python programs route messages. The arguments are the port and the filter."""
import asyncio
import queue
import sys

import aiomqtt
import paho.mqtt.client as paho

PORT, FILTER = int(sys.argv[1]), sys.argv[2]
NUMBERS = list(range(1, 101))


async def by_aiomqtt(version: aiomqtt.ProtocolVersion) -> list[int]:
    got = []
    async with aiomqtt.Client("127.0.0.1", PORT, protocol=version) as client:
        await client.subscribe(FILTER, qos=1)
        while len(got) < len(NUMBERS):
            message = await anext(client.messages)
            assert message.topic.matches(FILTER), message.topic
            got.append(int(message.payload))
    return got


def by_paho(version: int) -> list[int]:
    got: queue.Queue[int] = queue.Queue()
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, protocol=version)
    # As for each shared subscription, Paho takes the filter of a callback without the prefix.
    client.message_callback_add(FILTER.split("/", 2)[2], lambda _client, _data, message: got.put(int(message.payload)))
    client.connect("127.0.0.1", PORT)
    client.subscribe(FILTER, qos=1)
    client.loop_start()
    numbers = [got.get(timeout=20) for _ in NUMBERS]
    client.disconnect()
    return numbers


for it in aiomqtt.ProtocolVersion.V311, aiomqtt.ProtocolVersion.V5:
    assert asyncio.run(by_aiomqtt(it)) == by_paho(it.value) == NUMBERS
    print(f"ok: aiomqtt and Paho with {it.name}")

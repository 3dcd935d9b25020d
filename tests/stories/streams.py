"""Devices, a persistent reader and crashing workers, each of which changes to another node when it loses one.

Usage: streams.py DIR HOST...

The devices publish until the file DIR/enough exists. When the file DIR/saved exists, DIR/stream.jsonl and DIR/letters.json are compared
with the acknowledged messages.
"""
import itertools
import json
import socket
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

import paho.mqtt.client as mqtt

FOLDER, HOSTS = Path(sys.argv[1]), sys.argv[2:]
POISON_EVERY = 200
is_over = threading.Event()
acknowledged: dict[str, list[str]] = {topic: [] for topic in ("dev/0", "dev/1", "dev/2", "jobs/a")}
followed: list[str] = []
done: set[str] = set()


def keep_connected(name: str, setup: Callable[[mqtt.Client], None]) -> mqtt.Client:
    version = [mqtt.CallbackAPIVersion.VERSION1] if hasattr(mqtt, "CallbackAPIVersion") else []
    client = mqtt.Client(*version, client_id=name, clean_session=False)
    setup(client)

    def run() -> None:
        for host in itertools.islice(itertools.cycle(HOSTS), int(name[-1]), None):
            try:
                client.connect(host, keepalive=3)
                while client.loop(0.02) == mqtt.MQTT_ERR_SUCCESS:
                    pass
            except (OSError, ValueError):
                pass
            time.sleep(0.05)

    threading.Thread(target=run, daemon=True).start()
    return client


def subscriber(name: str, topic: str, qos: int, take: Callable[[mqtt.Client, str], None]) -> None:
    def setup(client: mqtt.Client) -> None:
        client.on_connect = lambda *_: client.subscribe(topic, qos)
        client.on_message = lambda _client, _data, message: take(client, message.payload.decode())

    keep_connected(name, setup)


def work(client: mqtt.Client, job: str) -> None:
    if job.startswith("poison"):
        client.socket().shutdown(socket.SHUT_RDWR)
    else:
        done.add(job)


def publish(number: int, topic: str) -> None:
    answered = threading.Semaphore(0)
    client = keep_connected(f"device-{number}", lambda own: setattr(own, "on_publish", lambda *_: answered.release()))
    for n in itertools.takewhile(lambda _: not is_over.wait(0.005), itertools.count(1)):
        payload = f"poison {n}" if topic == "jobs/a" and n % POISON_EVERY == 0 else f"{topic} {n}"
        client.publish(topic, payload, 1)
        answered.acquire()
        acknowledged[topic].append(payload)


def wait_for(what: str, holds: Callable[[], bool]) -> None:
    end = time.monotonic() + 300
    while not holds():
        assert time.monotonic() < end, what
        time.sleep(0.1)


subscriber("billing-0", "$stream/meters@earliest", 2, lambda _, text: followed.append(text))
for worker in range(3):
    subscriber(f"worker-{worker}", "$share/print/jobs/#", 1, work)
devices = [threading.Thread(target=publish, args=pair, daemon=True) for pair in enumerate(acknowledged)]
for device in devices:
    device.start()
wait_for("the story goes on", (FOLDER / "enough").exists)
is_over.set()
wait_for("the devices get their last acknowledgements", lambda: not any(device.is_alive() for device in devices))
print("published", flush=True)
wait_for("the stream is saved", (FOLDER / "saved").exists)

stored = [json.loads(line)["payload"] for line in (FOLDER / "stream.jsonl").read_text().splitlines()]
jobs = acknowledged.pop("jobs/a")
for topic, sent in acknowledged.items():
    # A device has one message in flight, so its repeats follow each other.
    own = [text for text, _ in itertools.groupby(text for text in stored if text.startswith(topic))]
    assert own == sent, f"the stream has {len(own)} of the {len(sent)} messages of {topic}, or another order"
wait_for("the reader reaches the end", lambda: len(followed) >= len(stored))
assert followed == stored, "the reader has got other messages than the stream has"
letters = {letter["payload"] for letter in json.loads((FOLDER / "letters.json").read_text())["messages"]}
assert not (lost := set(jobs) - done - letters), f"neither done nor dead letters: {sorted(lost)}"
assert letters == {job for job in jobs if job.startswith("poison")}, f"the dead letters are {sorted(letters)}"
repeats = len(stored) - sum(map(len, acknowledged.values()))
print(f"ok: {len(stored)} messages with {repeats} repeats of their devices; {len(done)} jobs done, {len(letters)} dead letters")

"""Mosquitto's defaults, `$SYS/broker`, and its limits."""

import re
import time

from brokers import until
from client import CLOSED, Client, lines, login, received
from installation import Installation, configure

# The value of each property that a CONNACK may leave out.
UNLIMITED = {"alias_max": 0, "qos_max": 2, "retain_available": 1, "packet_max": 268_435_455, "keepalive": None,
             "session_expiry": None, "wildcards": 1, "subscription_ids": 1, "shared": 1}


def announced(client):
    for name, default in UNLIMITED.items():
        value = client.limits.get(name, default)
        yield name, min(value, default) if name == "packet_max" else value


class Defaults(Installation):
    """Without a listener, Mosquitto admits anonymous clients of its own host."""

    NUMBERS = ["bytes/received", "bytes/sent", "clients/connected", "clients/total", "messages/received", "messages/sent",
               "messages/stored", "publish/messages/received", "publish/messages/sent", "retained messages/count",
               "subscriptions/count", "load/messages/received/1min", "load/bytes/sent/5min", "load/connections/15min"]

    def build(self):
        configure("sys_interval 1")

    def ask_logins(self):
        yield "any name", [login(1883), login(1883, "any", "thing")], [0, 0]
        yield "client ids", [login(1883, id=id, version=4) for id in ("", "x" * 2000, "a/+/#", "größe")], [0] * 4
        with Client(1883, keepalive=65535, session_expiry=0xFFFFFFFF) as client:
            yield from announced(client)
            yield "receive_max", client.limits["receive_max"], 20, 1000

    def ask_large_packets(self):
        with Client(1883) as client:
            yield "retained", client.publish("firmware", "x" * 5_000_000, retain=True), 0
            client.subscribe("firmware")
            yield "received", len(client.message().payload), 5_000_000
            for name, topic in ("long", "t" * 10_000), ("deep", "/".join("t" * 150)):
                yield f"a {name} topic", [client.subscribe(topic), client.publish(topic), client.message().topic == topic], [1, 0, True]

    def ask_deliveries(self):
        with Client(1883, id="old", version=4) as old, Client(1883) as publisher:
            old.subscribe("a/#", 2)
            for qos in 0, 1, 2:
                publisher.publish("a/b", "x", qos, retain=True)
            yield "QoS and flag", lines(old.message() for _ in range(3)), ["a/b x q0", "a/b x q1", "a/b x q2"]
            old.subscribe("a/+", 1)
            yield "retained", str(old.message()), "a/b x q1 retained"
            yield "overlapping filters", received(publisher, old, ["a/b"], "a/b/end"), ["a/b"], ["a/b"] * 2

    def ask_queue(self):
        with Client(1883, id="away", version=4, clean=False) as away:
            away.subscribe("queue")
        with Client(1883) as publisher:
            for qos in 0, 1, 0, 2:
                publisher.publish("queue", "x", qos)
            with Client(1883, id="away", version=4, clean=False) as away:
                publisher.publish("queue", "end")
                yield "without QoS 0", lines(away.until_end()), ["queue x q1"] * 2

    def ask_sys(self):
        with Client(1883) as monitor, Client(1883), Client(1883):
            monitor.subscribe("$SYS/broker/#", 0)
            values = {}

            def has(is_complete):
                while not is_complete():
                    message = monitor.message()
                    values[message.topic.removeprefix("$SYS/broker/")] = message.payload
                    if int(values.get("uptime", "0").split()[0]) > 60:
                        return False
                return True

            has(lambda: values.keys() >= {*self.NUMBERS, "uptime", "version"})
            yield "numbers", [name for name in self.NUMBERS if re.fullmatch(r"\d+(\.\d\d)?", values.get(name, ""))], self.NUMBERS
            yield "uptime", re.sub(r"\d+", "N", values["uptime"]), "N seconds"
            yield "three clients", has(lambda: values["clients/connected"] == "3"), True
        with Client(1883) as late:
            late.subscribe("$SYS/broker/version", 0)
            yield "retained", late.message().is_retained, True


class Limits(Installation):
    def build(self):
        configure("""
            allow_anonymous true
            max_packet_size 2000
            max_inflight_messages 3
            max_queued_messages 50
            max_keepalive 120
            allow_zero_length_clientid false
            queue_qos0_messages true
            upgrade_outgoing_qos true
            retain_available false
            persistent_client_expiration 14d

            listener 1883
            max_topic_alias 4

            listener 1884
            max_qos 1

            listener 1885
            max_connections 2
        """)

    @staticmethod
    def client(id, port=1883, **options):
        return Client(port, id=id, keepalive=120, **options)

    def ask_announced(self):
        for port in 1883, 1884:
            with Client(port, id="a", keepalive=600) as client:
                yield port, dict(announced(client))
        yield "keep-alive of 3.1.1", [login(1883, id="a", version=4, keepalive=seconds) for seconds in (120, 121)]
        yield "no client id", [login(1883, version=4, keepalive=60), login(1883, keepalive=60) >= 0x80], [2, True]

    def ask_refused_messages(self):
        for name, port, arguments, expected in [
            ("small", 1883, ["x" * 1900], 0), ("large", 1883, ["x" * 2100], CLOSED),
            ("retained", 1883, ["x", 1, True], CLOSED), ("QoS 2", 1884, ["x", 2], CLOSED),
        ]:
            with self.client("a", port) as client:
                yield name, client.publish("t", *arguments), expected
        with self.client("a", 1884) as client:
            yield "a subscription with QoS 2", client.subscribe("t", 2), 1

    def ask_connections(self):
        with self.client("a", 1885), self.client("b", 1885):
            yield "the third", login(1885, id="c", keepalive=60), CLOSED
        until("a free place", lambda: login(1885, id="c", keepalive=60) == 0)

    def ask_queue(self):
        with self.client("away", version=4, clean=False) as away:
            away.subscribe("queue")
        with self.client("publisher") as publisher:
            for number in range(40):
                publisher.publish("queue", str(number), number % 2)
            with self.client("away", version=4, clean=False) as away:
                messages = [away.message() for _ in range(40)]
                yield "with QoS 0, upgraded", lines(messages) == [f"queue {number} q1" for number in range(40)], True

    def ask_window(self):
        with self.client("slow", version=4) as slow, self.client("publisher") as publisher:
            slow.subscribe("window")
            slow.acknowledges = False
            for _ in range(10):
                publisher.publish("window")
            window = [slow.message() for _ in range(3)]
            slow.ping()
            yield "messages in flight", len(window + slow.inbox), 3


class OlderLimits(Installation):
    def build(self):
        configure("listener 1883\nallow_anonymous true\nmessage_size_limit 100\nclientid_prefixes site-")

    def ask_client_ids(self):
        yield "admitted", [login(1883, id=id, version=4) == 0 for id in ("site-1", "site-", "other", "Site-1")], [True, True, False, False]

    def ask_payloads(self):
        with Client(1883, id="site-reader") as reader:
            reader.subscribe("size")
            for size in 100, 5000:
                with Client(1883, id="site-writer", version=4) as writer:
                    writer.publish("size", "x" * size)
            reader.publish("size", "end")
            yield "delivered", [len(message.payload) for message in reader.until_end()], [100]

    def ask_expiry(self):
        for id, seconds in ("site-short", 1), ("site-long", 3600):
            Client(1883, id=id, session_expiry=seconds).close()

        def has_session(id):
            with Client(1883, id=id, clean=False, session_expiry=1) as client:
                return client.has_session

        # Each question begins the interval anew, so none can be asked in between.
        until("the short session ends", lambda: time.sleep(3) or not has_session("site-short"))
        yield "the long session", has_session("site-long"), True

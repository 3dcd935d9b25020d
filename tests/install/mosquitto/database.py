"""Retained messages and persistent sessions in mosquitto.db."""

import shutil
from pathlib import Path

import brokers
from client import Client, lines, received
from installation import Installation, add_users, configure, write

DETAILS = {"format": 1, "content_type": "text/plain", "response_topic": "answers/1", "correlation": "17", "user": ("unit", "°C")}
NO_LOCAL, AS_PUBLISHED = 0x04, 0x08


class Database(Installation):
    def build(self):
        configure("""
            listener 1883
            password_file $PWD/passwd
            acl_file $PWD/acl
            max_queued_messages 1000
            persistence true
            persistence_location $PWD/
            persistence_file broker.db
        """)
        add_users("passwd", {"admin": "secret", "ann": "secret"})
        write("acl", "user admin\ntopic #\nuser ann\ntopic read acl/#\n")

    @staticmethod
    def client(id="", user="admin", **options):
        return Client(1883, user, "secret", id=id, **options)

    def old(self, id, user="admin"):
        return self.client(id, user, version=4, clean=False)

    def new(self, id):
        return self.client(id, clean=False, session_expiry=3600)

    def use(self):
        with self.old("old") as old, self.new("new") as new, self.old("ann", "ann") as ann, self.old("idle"):
            old.subscribe("queue/#", 2)
            old.subscribe("low/#", 0)
            old.subscribe("dropped/#")
            old.unsubscribe("dropped/#")
            new.subscribe("details/#", 1 | NO_LOCAL | AS_PUBLISHED, subscription_id=7)
            ann.subscribe("#")
        with self.old("backlog") as backlog, self.old("denied", "ann") as denied:
            backlog.subscribe("backlog")
            denied.subscribe("later/#")
        with self.client() as publisher, self.old("slow") as slow:
            slow.subscribe("slow")
            slow.acknowledges = False
            publisher.publish("slow", "in flight")
            slow.message()
            for qos in 0, 1, 2:
                publisher.publish(f"kept/{qos}", "größe", qos, retain=True)
                publisher.publish(f"queue/{qos}", "x", qos)
            publisher.publish("kept/deleted", retain=True)
            publisher.publish("kept/deleted", "", retain=True)
            publisher.publish("large", "x" * 1_500_000, retain=True)
            publisher.publish("details/a", retain=True, expiry=3600, **DETAILS)
            for topic in "acl/open", "secret":
                publisher.publish(topic, retain=True)
            for number in range(500):
                publisher.publish("backlog", str(number))

    @staticmethod
    def details(message):
        """The expiry interval has run since the message was published."""
        return str(message), message.properties | {"expiry": 3000 < message.properties.get("expiry", 0) <= 3600}

    def ask_retained(self):
        with self.client() as client:
            client.subscribe("kept/#", 2)
            kept = [client.message() for _ in range(3)]
            client.publish("kept/end", "end")
            yield "all", sorted(lines(kept + client.until_end())), [f"kept/{qos} größe q{qos} retained" for qos in range(3)]
            client.subscribe("large")
            yield "1.5 MB", len(client.message().payload), 1_500_000
            client.subscribe("details/a")
            yield "properties", self.details(client.message()), ("details/a x q1 retained", DETAILS | {"expiry": True})

    def ask_sessions(self):
        with self.client() as publisher:
            with self.old("old") as old:
                yield "present", old.has_session, True
                yield "queued", lines(old.message() for _ in range(2)), ["queue/1 x q1", "queue/2 x q2"]
                for topic, qos in ("queue/a", 2), ("low/a", 2):
                    publisher.publish(topic, "x", qos)
                    yield f"the subscription for {topic}", str(old.message())
                yield "nothing else", received(publisher, old, ["dropped/a"], "queue/end"), []
            with self.old("backlog") as backlog:
                publisher.publish("backlog", "end")
                yield "500 in order", [message.payload for message in backlog.until_end()] == list(map(str, range(500))), True
            with self.old("slow") as slow:
                publisher.publish("slow", "end")
                yield "unacknowledged", lines(slow.until_end()), ["slow in flight q1"]
            with self.old("ann", "ann") as ann:
                yield "under an ACL", received(publisher, ann, ["secret", "acl/new"], "acl/end"), ["acl/open", "acl/new"]
            publisher.publish("later/secret")
            with self.old("denied") as promoted:
                yield "a denied message is not queued", received(publisher, promoted, [], "later/end"), []
        with self.old("idle") as idle, self.old("unknown") as unknown:
            yield "without a subscription; unknown", [idle.has_session, unknown.has_session]

    def ask_version_5(self):
        with self.client() as publisher, self.new("new") as new:
            yield "queued", self.details(new.message())
            new.publish("details/own")
            publisher.publish("details/b", retain=True)
            message = new.message()
            yield "options", (str(message), message.properties), ("details/b x q1 retained", {"subscription_id": 7})


class FullDisk(Database):
    """The disk is full at the first start, so the imported sessions cannot move into the Raft log. They must wait for the next one."""

    def build(self):
        super().build()
        Path("node/data").mkdir(exist_ok=True)
        brokers.run("mount", "-t", "tmpfs", "-o", "size=400m", "tmpfs", "node/data")

    def use(self):
        super().use()
        with self.old("heavy") as heavy:
            heavy.subscribe("heavy")
        with self.client() as publisher:
            for number in range(20):
                publisher.publish("heavy", f"{number} " * 500_000)

    def ask_heavy_queue(self):
        with self.old("heavy") as heavy:
            yield "whole", [heavy.message().payload == f"{number} " * 500_000 for number in range(20)], [True] * 20

    def convert(self):
        yield from super().convert()
        ballast, log = Path("node/data/ballast"), Path("node.log")
        brokers.run("fallocate", "-l", str(shutil.disk_usage("node/data").free - (1 << 20)), str(ballast))
        with brokers.process(["node/bin/emqx", "foreground"], log, lambda _: "the start waits until the stored" in log.read_text()):
            if " is running now!" in log.read_text():
                yield "the node takes clients before it has stored their sessions"
        ballast.unlink()

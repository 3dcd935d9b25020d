"""Bridges to a second Mosquitto, which stays."""

import brokers
from client import Client, lines, received
from installation import Installation, add_users, configure, make_authority, make_certificate

HERE, THERE = 1883, 2883


class Bridges(Installation):
    secrets = ("bridge-secret",)

    def build(self):
        make_authority()
        make_certificate("server", "/CN=localhost", extension="subjectAltName = DNS:localhost")
        make_certificate("site", "/CN=site")
        add_users("passwd", {"site": "bridge-secret"})
        configure("""
            per_listener_settings true
            listener 2883
            allow_anonymous true
            listener 2884
            password_file $PWD/passwd
            listener 2885
            cafile $PWD/ca.crt
            certfile $PWD/server.crt
            keyfile $PWD/server.key
            require_certificate true
            use_identity_as_username true
        """, "remote.conf")
        configure("""
            listener 1883
            allow_anonymous true

            connection cloud
            address 127.0.0.1:2884
            remote_clientid site-1
            remote_username site
            remote_password bridge-secret
            topic sensors/# out 1
            topic commands/# in 1
            topic both/# both 2
            topic slow/# out 0
            topic # out 1 up/ sites/1/
            topic +/set in 1 down/ sites/1/orders/
            topic # out 1 strip/ ""
            topic "" out 1 one/here one/there

            connection secure
            address localhost:2885
            remote_clientid site-2
            bridge_cafile $PWD/ca.crt
            bridge_certfile $PWD/site.crt
            bridge_keyfile $PWD/site.key
            bridge_protocol_version mqttv50
            notification_topic state/secure
            topic tls/# both 1

            connection probe
            address 127.0.0.1:2883
            remote_clientid site-3
            try_private false
            notifications false
            topic probe/ready in 1
            topic "" out 1 link/test things/1/test
            topic "" in 1 link/success things/1/test
        """)

    def answers(self):
        with Client(THERE) as there, Client(HERE) as here:
            # A bridge announces itself before it subscribes. The retained messages show that it has done both.
            for topic in "both/ready", "tls/ready", "probe/ready":
                here.subscribe(topic)
                there.publish(topic, retain=True)
                while here.message().topic != topic:
                    pass
        return super().answers()

    def faults(self):
        with brokers.mosquitto("remote.conf"):
            yield from super().faults()

    def ask_outwards(self):
        topics = ["sensors/a", "commands/a", "private", "up/a/b", "strip/bare", "one/here", "one/other", "down/a/set"]
        with Client(HERE) as here, Client(THERE) as there:
            there.subscribe("#", 0x22)
            yield "topics", received(here, there, topics, "sensors/end"), ["sensors/a", "sites/1/a/b", "bare", "one/there"]
            for topic in "slow/a", "sensors/a", "both/a":
                # Our bridge sends QoS 0 as QoS 1, to learn that it has arrived.
                for qos in 1, 2:
                    here.publish(topic, "x", qos)
                    yield f"{topic} with QoS {qos}", str(there.message())

    def ask_inwards(self):
        topics = ["commands/a", "sensors/a", "sites/1/orders/a/set", "sites/1/orders/a/get", "sites/1/a"]
        with Client(HERE) as here, Client(THERE) as there:
            here.subscribe("#", 0x22)
            yield "topics", received(there, here, topics, "commands/end"), ["commands/a", "down/a/set"]

    def ask_both_ways(self):
        for branch in "both", "tls":
            with Client(HERE) as here, Client(THERE) as there:
                sides = here, there
                for side in sides:
                    side.subscribe(f"{branch}/loop")
                seen = []
                # A copy of one message would arrive before one of the next.
                for number in range(6):
                    sides[number % 2].publish(f"{branch}/loop", str(number))
                    seen += [side.message().payload for side in sides]
                yield f"{branch} has no echo", "".join(seen), "001122334455"

    def ask_round_trip(self):
        with Client(HERE) as here:
            here.subscribe("link/success")
            for text in "1", "2":
                here.publish("link/test", text)
                yield f"probe {text}", here.message().payload, text

    def ask_retained(self):
        for source, target, topic in (HERE, THERE, "sensors/kept"), (THERE, HERE, "commands/kept"):
            with Client(source) as publisher, Client(target) as subscriber:
                subscriber.subscribe(topic)
                publisher.publish(topic, retain=True)
                subscriber.message()
                subscriber.subscribe(topic)
                yield topic, str(subscriber.message()), f"{topic} x q1 retained"
                publisher.publish(topic, "", retain=True)
                subscriber.message()

    def ask_notifications(self):
        for port in HERE, THERE:
            for topic in "$SYS/broker/connection/site-1/state", "state/secure":
                with Client(port) as monitor:
                    monitor.subscribe(topic, 0)
                    yield f"{topic} on {port}", lines([monitor.message()]), [f"{topic} 1 q0 retained"]


class BridgeOutage(Installation):
    """The other broker is away when Mosquitto stops, so the bridge has unsent messages."""

    reported = ("unsent messages of bridges: 300",)

    def build(self):
        configure("listener 2883\nallow_anonymous true\npersistence true\npersistence_file $PWD/remote.db", "remote.conf")
        configure("""
            listener 1883
            allow_anonymous true
            max_queued_messages 1000
            persistence true
            persistence_location $PWD/

            connection cloud
            address 127.0.0.1:2883
            remote_clientid site-1
            restart_timeout 1
            topic # out 1 up/ sites/1/
        """)
        with brokers.mosquitto("remote.conf"), self.archive() as archive:
            archive.subscribe("sites/#")

    @staticmethod
    def archive():
        return Client(THERE, id="archive", version=4, clean=False)

    def use(self):
        with Client(HERE, id="sensor") as sensor:
            for number in range(300):
                sensor.publish("up/a", str(number), 1 + number % 2)

    def ask_unsent(self):
        with brokers.mosquitto("remote.conf"), self.archive() as archive:
            got = lines(archive.message() for _ in range(300))
            yield "all, in order", got == [f"sites/1/a {number} q1" for number in range(300)], True

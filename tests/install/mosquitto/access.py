"""Password files and ACL files."""

from pathlib import Path

from brokers import run
from client import NOT_AUTHORIZED, Client, lines, login, received, websocket, writable
from installation import Installation, add_users, configure, write


class Passwords(Installation):
    """The layout of Debian's package, as most homes have it: passwords, WebSocket, and no ACL."""

    USERS = {"ann": "ann-secret", "Ann": "other-secret", "jürgen": "größer als 8", "a b": "$x#y:z", "long": "p" * 200}
    reported = ("mosquitto.conf:3", "pid_file")
    secrets = ("ann-secret", "$7$", "$6$")

    def build(self):
        configure("""
            pid_file $PWD/mosquitto.pid
            persistence true
            persistence_location $PWD/
            include_dir $PWD/conf.d
        """)
        write("conf.d/10-listeners.conf", "listener 1883\r\n\r\n# For browsers\r\nlistener 9001\r\nprotocol websockets\r\n")
        write("conf.d/20-logins.conf", "allow_anonymous false\npassword_file $PWD/passwd")
        write("conf.d/30-open.conf.disabled", "listener 1884\nallow_anonymous true\n")
        write("passwd", "converted:was-plain\n")
        run("mosquitto_passwd", "-U", "passwd")
        add_users("passwd", self.USERS | {"gone": "gone-secret"})
        add_users("passwd", {"old": "old-secret"}, "-H", "sha512")
        add_users("passwd", {"slow": "slow-secret"}, "-I", "300")
        run("mosquitto_passwd", "-D", "passwd", "gone")
        hashes = Path("passwd").read_text()
        assert "old:$6$" in hashes and "slow:$7$300$" in hashes
        write("passwd", "#" + hashes.replace("converted:", "retired:").splitlines()[0] + "\n" + hashes)

    def ask_logins(self):
        for user, password in (self.USERS | {"old": "old-secret", "slow": "slow-secret", "converted": "was-plain"}).items():
            yield user, [login(1883, user, given) for given in (password, password + "x", "", None)], [0] + [NOT_AUTHORIZED] * 3
        for version, refusal in (3, 5), (4, 5), (5, NOT_AUTHORIZED):
            logins = ("ann", "ann-secret"), ("ann", "other-secret"), ("gone", "gone-secret"), ("retired", "was-plain"), ()
            yield f"version {version}", [login(1883, *given, id="a", version=version) for given in logins], [0] + [refusal] * 4
        yield "the dashboard's account", login(1883, "admin", "public"), NOT_AUTHORIZED
        yield "a user's name as the client id", login(1883, None, "ann-secret", id="ann"), NOT_AUTHORIZED

    def ask_websocket(self):
        for path in "/", "/mqtt", "/ws", "/any/path?token=1":
            yield path, login(9001, "ann", "ann-secret", over=websocket(path)), 0
        yield "MQTT 3.1", login(9001, "ann", "ann-secret", id="a", version=3, over=websocket("/", protocol="mqttv3.1")), 0
        yield "anonymous", login(9001, over=websocket("/")), NOT_AUTHORIZED
        with Client(9001, "ann", "ann-secret", over=websocket("/")) as browser, Client(1883, "old", "old-secret") as device:
            device.subscribe("big")
            browser.publish("big", "x" * 2_000_000)
            yield "2 MB", len(device.message().payload), 2_000_000

    def ask_without_acl(self):
        with Client(1883, "ann", "ann-secret") as reader, Client(1883, "old", "old-secret") as writer:
            yield "filters", [reader.subscribe(topic_filter) for topic_filter in ("#", "$own/#")], [1, 1]
            yield "topics", received(writer, reader, ["a", "/", "$own/a"], "end"), ["a", "/", "$own/a"]
            yield "$SYS", [reader.subscribe("$SYS/#"), writer.publish("$SYS/broker/uptime")], [1, NOT_AUTHORIZED]


class AclFile(Installation):
    TOPICS = ["public/news", "plant", "plant/1/state", "plant/1/set", "plant/secret/key", "home/ann/a", "home/bob/a", "device/d1/in",
              "device/d1/out", "device/d2/in", "with blank/a", "literal/%u", "literal/ann", "drop/box", "drop/locked", "$own/a"]
    # Each client id gets its own topics by the patterns.
    CLIENTS = [(None, "d1"), ("ann", "d1"), ("bob", "d2"), ("carl", "c"), ("ann", "+"), ("+", "c")]

    def build(self):
        configure("""
            listener 1883
            allow_anonymous true
            password_file $PWD/passwd
            acl_file $PWD/acl
            sys_interval 1
        """)
        add_users("passwd", dict.fromkeys(["admin", "ann", "bob", "carl", "+"], "secret"))
        write("acl", """
            # Clients without a user name
            topic read public/#

            user admin
            topic #
            topic $own/#
            topic read $SYS/#

            user ann
            topic readwrite plant/#
            topic deny plant/secret/#
            topic read with blank/+
            topic literal/%u
            topic read public/#

            user bob
            topic read plant/+/state
            topic write plant/+/set
            topic write drop/#
            topic deny home/bob/#
            topic read public/#

            user carl
            topic read public/#
            user +
            topic read public/#

            pattern readwrite home/%u/#
            pattern read device/%c/in
            pattern write device/%c/out
            pattern deny drop/locked

            user ann
            topic read $own/#
        """)

    @staticmethod
    def client(user, id="", **options):
        return Client(1883, user, user and "secret", id=id, **options)

    def ask_logins(self):
        yield "anonymous, unknown, wrong", [login(1883), login(1883, "eve", "x"), login(1883, "ann", "x")], [0, 0x87, 0x87]

    def ask_reading(self):
        known = {
            ("ann", "d1"): ["public/news", "plant", "plant/1/state", "plant/1/set", "home/ann/a", "device/d1/in", "with blank/a",
                            "literal/%u", "$own/a"],
            (None, "d1"): ["public/news", "device/d1/in"],
        }
        with self.client("admin") as admin:
            for user, id in self.CLIENTS:
                with self.client(user, id) as client:
                    yield f"{user} as {id} subscribes", [client.subscribe("#"), client.subscribe("$own/#")], [1, 1]
                    yield f"{user} as {id} gets", received(admin, client, self.TOPICS, "public/end"), known.get((user, id))

    def ask_writing(self):
        # The rules of a user come before the patterns, also before those that deny.
        known = {("bob", "d2"): ["plant/1/set", "drop/box", "drop/locked"], (None, "d1"): ["device/d1/out"]}
        for user, id in self.CLIENTS:
            with self.client(user, id) as client:
                yield f"{user} as {id}", writable(client, self.TOPICS), known.get((user, id))
        with self.client("admin") as admin, self.client("bob", "old", version=4) as old:
            admin.subscribe("plant/#")
            yield "MQTT 3.1.1", received(old, admin, ["plant/1/state", "plant/1/set"], "plant/end/set"), ["plant/1/set"]

    def ask_retained(self):
        with self.client("admin") as admin, self.client("ann") as ann:
            topics = "plant/kept", "plant/secret/kept", "home/ann/kept", "home/bob/kept"
            for topic in topics:
                admin.publish(topic, retain=True)
            yield "a denied one", ann.publish("home/bob/kept", "", retain=True), NOT_AUTHORIZED
            ann.subscribe("#")
            admin.publish("public/end", "end")
            yield "ann", sorted(lines(ann.until_end())), ["home/ann/kept x q1 retained", "plant/kept x q1 retained"]
            for topic in topics:
                admin.publish(topic, "", retain=True)

    def ask_queued(self):
        with self.client("ann", "away", version=4, clean=False) as ann:
            ann.subscribe("#")
        with self.client("admin") as admin:
            writable(admin, ["plant/1/state", "plant/secret/key", "home/bob/a", "home/ann/a"])
            with self.client("ann", "away", version=4, clean=False) as ann:
                yield "the same user", received(admin, ann, [], "public/end"), ["plant/1/state", "home/ann/a"]
            writable(admin, ["plant/1/state", "home/ann/a", "public/news"])
            with self.client("carl", "away", version=4, clean=False) as carl:
                yield "another user with that client id", received(admin, carl, ["plant/2"], "public/end"), ["public/news"]

    def ask_shared(self):
        with self.client("admin") as admin, self.client("bob") as bob:
            yield "granted", [bob.subscribe("$share/workers/plant/#")], [1]
            yield "bob", received(admin, bob, self.TOPICS, "plant/end/state"), ["plant/1/state"]

    def ask_sys(self):
        with self.client("admin") as admin, self.client("ann") as ann:
            ann.subscribe("$SYS/#")
            ann.subscribe("public/#")
            admin.subscribe("$SYS/broker/uptime")
            yield "admin", [admin.message().topic for _ in range(2)], ["$SYS/broker/uptime"] * 2
            yield "ann", received(admin, ann, [], "public/end"), []

    def ask_wills(self):
        with self.client("admin") as admin:
            admin.subscribe("plant/#")
            denied = self.client("bob", will="plant/1/state")
            yield "the login with a denied will", denied.code
            denied.drop()
            self.client("bob", will="plant/1/set").drop()
            first = admin.message().topic
            yield "published", [first, *received(admin, admin, [], "plant/end")], ["plant/1/set"]

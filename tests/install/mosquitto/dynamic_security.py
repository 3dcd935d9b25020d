"""The dynamic security plugin, set up by `mosquitto_ctrl`."""

import json
from glob import glob
from pathlib import Path

from brokers import run
from client import NOT_AUTHORIZED, Client, lines, login, received, writable
from installation import Installation, add_users, configure, write

COMMANDS = """
    createRole everything
    addRoleACL everything publishClientSend # allow
    createRole plant
    addRoleACL plant publishClientSend plant/# allow 1
    addRoleACL plant publishClientSend plant/+/set deny 5
    addRoleACL plant subscribePattern plant/# allow 1
    addRoleACL plant subscribePattern plant/private/# deny 5
    addRoleACL plant publishClientReceive plant/secret/# deny 5
    createRole operator
    addRoleACL operator publishClientSend plant/+/set allow
    addRoleACL operator publishClientReceive plant/secret/# allow
    createRole news
    addRoleACL news subscribeLiteral news/# allow
    createRole silent
    addRoleACL silent publishClientSend # deny

    createGroup workers
    addGroupRole workers plant
    addGroupRole workers news
    createGroup operators
    addGroupRole operators operator
    createGroup visitors
    addGroupRole visitors news
    setAnonymousGroup visitors

    createClient feeder -p secret
    addClientRole feeder everything
    createClient worker -p secret
    addGroupClient workers worker
    createClient chief -p secret
    addGroupClient workers chief 1
    addGroupClient operators chief 9
    createClient trainee -p secret
    addGroupClient workers trainee 9
    addGroupClient operators trainee 1
    createClient muted -p secret
    addGroupClient workers muted 9
    addClientRole muted silent 1
    createClient ranked -p secret
    addClientRole ranked plant 1
    addClientRole ranked operator 2
    createClient bound -p secret
    setClientId bound pump-7
    createClient disabled -p secret
    disableClient disabled
"""


def configure_plugin(more=""):
    plugin = glob("/usr/lib/**/mosquitto_dynamic_security.so") + glob("/usr/lib*/mosquitto_dynamic_security.so")
    configure(f"listener 1883\nplugin {plugin[0]}\nplugin_opt_config_file $PWD/dynamic-security.json\n{more}")
    run("mosquitto_ctrl", "dynsec", "init", "dynamic-security.json", "admin", "admin-secret")


def run_commands():
    for command in filter(str.strip, COMMANDS.splitlines()):
        run("mosquitto_ctrl", "-h", "127.0.0.1", "-u", "admin", "-P", "admin-secret", "dynsec", *command.split())


class DynamicSecurity(Installation):
    USERS = ["worker", "chief", "trainee", "muted", "ranked", None]
    TOPICS = ["plant/1/state", "plant/1/set", "plant/secret/key", "plant/private/a", "news/today", "other"]
    FILTERS = ["#", "plant/#", "plant/+/state", "plant/private/a", "plant/private/#", "news/#", "news/today", "$SYS/#"]
    secrets = ("admin-secret",)

    def build(self):
        configure_plugin("allow_anonymous true\n")

    def use(self):
        run_commands()

    @staticmethod
    def client(user, **options):
        return Client(1883, user, user and "secret", **options)

    def ask_logins(self):
        yield "admitted", [login(1883, "worker", "secret"), login(1883, "admin", "admin-secret"), login(1883)], [0] * 3
        refused = ("worker", "wrong"), ("worker",), ("disabled", "secret"), ("unknown", "secret")
        yield "refused", [login(1883, *given) for given in refused], [NOT_AUTHORIZED] * 4
        yield "client id", [login(1883, "bound", "secret", id=id) for id in ("pump-7", "pump-8")], [0, NOT_AUTHORIZED]

    def ask_writing(self):
        known = {"chief": self.TOPICS[:4], "trainee": ["plant/1/state", "plant/secret/key", "plant/private/a"], "muted": []}
        for user in self.USERS:
            with self.client(user) as client:
                yield user, writable(client, self.TOPICS), known.get(user)

    def ask_subscribing(self):
        known = {"worker": [0x87, 1, 1, 0x87, 0x87, 1, 0x87, 0x87]}
        for user in self.USERS:
            with self.client(user) as client:
                yield user, [client.subscribe(topic_filter) for topic_filter in self.FILTERS], known.get(user)
        with Client(1883, "admin", "admin-secret") as admin:
            yield "admin", [admin.subscribe("#"), admin.subscribe("$SYS/#"), admin.publish("a")], [1, 1, NOT_AUTHORIZED]
            yield "admin, shared", admin.subscribe("$share/group/plant/#") < 0x80, True, False
        with self.client("worker", id="old", version=4) as old:
            yield "MQTT 3.1.1", [old.subscribe("#"), old.subscribe("plant/#")], [0x80, 1]
        with self.client("worker") as worker:
            yield "shared", worker.subscribe("$share/group/plant/#") < 0x80, False

    def ask_reading(self):
        known = {"worker": ["plant/1/state", "plant/1/set", "plant/private/a", "news/today"], "chief": self.TOPICS[:5]}
        with self.client("feeder") as feeder:
            for user in self.USERS:
                with self.client(user) as client:
                    client.subscribe("plant/#")
                    client.subscribe("news/#")
                    end = "plant/end" if user == "ranked" else "news/end"
                    yield user, received(feeder, client, self.TOPICS, end), known.get(user)

    def ask_stored(self):
        with self.client("feeder") as feeder:
            with self.client("worker", id="away", version=4, clean=False) as worker:
                worker.subscribe("plant/#")
            for topic in "plant/secret/kept", "plant/kept":
                feeder.publish(topic, retain=True)
            with self.client("worker", id="away", version=4, clean=False) as worker:
                yield "queued", received(feeder, worker, [], "plant/end"), ["plant/kept"]
                worker.subscribe("plant/#")
                feeder.publish("plant/end", "end")
                yield "retained", lines(worker.until_end()), ["plant/kept x q1 retained"]
            for topic in "plant/secret/kept", "plant/kept":
                feeder.publish(topic, "", retain=True)


class WithPasswordFile(DynamicSecurity):
    """The plugin answers as before, and the file only for the users that have no password there."""

    IN_FILE = ["plain", "passwordless", "worker", "disabled", "bound"]

    def build(self):
        add_users("passwd", dict.fromkeys(self.IN_FILE, "of-file"))
        configure_plugin("allow_anonymous true\npassword_file $PWD/passwd\n")
        file = Path("dynamic-security.json")
        content = json.loads(file.read_text())
        content["clients"].append({"username": "passwordless", "clientid": "pump-7", "roles": [{"rolename": "admin"}]})
        file.write_text(json.dumps(content))

    def ask_file(self):
        for id, admitted in ("pump-7", self.IN_FILE[:2]), ("pump-8", ["plain"]):
            yield id, [user for user in self.IN_FILE if login(1883, user, "of-file", id=id) == 0], admitted
        for user, granted in ("plain", NOT_AUTHORIZED), ("passwordless", 1):
            yield f"{user}, wrong", [login(1883, user, it, id="pump-7") for it in ("wrong", None)], [NOT_AUTHORIZED] * 2
            with Client(1883, user, "of-file", id="pump-7") as client:
                yield user, [client.subscribe("#"), client.publish("a")], [granted, NOT_AUTHORIZED]


class WithAclFile(Installation):
    """The ACL file decides what the plugin leaves open. Only the default for deliveries grants something."""

    TOPICS = [*DynamicSecurity.TOPICS, "own/worker", "own/plain"]
    read_by_worker = ["plant/1/state", "plant/1/set", *TOPICS[3:]]
    reported = ("the ACL file decides",)

    def build(self):
        add_users("passwd", {"plain": "secret"})
        write("acl", """
            topic news/#
            user worker
            topic plant/#
            topic deny plant/1/state
            topic write other
            user muted
            topic #
            user plain
            topic plant/#
            topic deny plant/secret/#
            pattern own/%u
            pattern read end
        """)
        configure_plugin("allow_anonymous true\npassword_file $PWD/passwd\nacl_file $PWD/acl\n")

    def use(self):
        run_commands()

    def ask_rights(self):
        written = {"worker": ["plant/1/state", "plant/secret/key", "plant/private/a", "other", "own/worker"], "muted": []}
        read = {"worker": self.read_by_worker}
        for user in *DynamicSecurity.USERS, "plain":
            with DynamicSecurity.client("feeder") as feeder, DynamicSecurity.client(user) as client:
                yield f"{user} writes", writable(client, self.TOPICS), written.get(user)
                client.subscribe("#")
                yield f"{user} reads", received(feeder, client, self.TOPICS, "end"), read.get(user)
                yield f"{user} subscribes", [client.subscribe(it) for it in DynamicSecurity.FILTERS]


class WithAclFileAndNoDefaults(WithAclFile):
    read_by_worker = ["plant/1/set", "plant/private/a", "own/worker"]

    def build(self):
        super().build()
        file = Path("dynamic-security.json")
        content = json.loads(file.read_text())
        content["defaultACLAccess"] = dict.fromkeys(content["defaultACLAccess"], False)
        file.write_text(json.dumps(content))

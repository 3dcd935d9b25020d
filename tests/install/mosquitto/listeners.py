"""TLS, pre-shared keys, and settings for each listener."""

import ssl

from brokers import run
from client import CLOSED, NOT_AUTHORIZED, Client, login, psk, received, tls, websocket, writable
from installation import Installation, add_users, configure, make_authority, make_certificate, write

KEY, OTHER_KEY = "0123456789abcdef0123456789abcdef", "deadbeef"


class Certificates(Installation):
    TOPICS = ["of/pump-7", "of/ann", "of/sensor", "subject"]
    secrets = (KEY, OTHER_KEY, "PRIVATE KEY")

    def build(self):
        make_authority()
        make_authority("foreign")
        make_certificate("server", "/CN=localhost", extension="subjectAltName = DNS:localhost")
        make_certificate("pump", "/C=DE/O=Müller, Söhne/OU=Plant/CN=pump-7/emailAddress=pump@example.com")
        make_certificate("nameless", "/O=Plant")
        make_certificate("revoked", "/CN=pump-8")
        make_certificate("forged", "/CN=pump-7", "foreign")
        write("ca.cnf", "[ca]\ndefault_ca = own\n[own]\ndatabase = index\ndefault_md = sha256\ndefault_crl_days = 2\n")
        write("index", "")
        for action in ("-revoke", "revoked.crt"), ("-gencrl", "-out", "ca.crl"):
            run("openssl", "ca", "-config", "ca.cnf", "-cert", "ca.crt", "-keyfile", "ca.key", *action)
        subject = run("openssl", "x509", "-in", "pump.crt", "-noout", "-subject", "-nameopt", "RFC2253").strip()
        add_users("passwd", {"ann": "secret"})
        write("keys", f"sensor:{KEY}\nother:{OTHER_KEY}\n")
        write("acl", f"user {subject.removeprefix('subject=')}\ntopic subject\npattern of/%u\n")
        files = "cafile $PWD/ca.crt\ncertfile $PWD/server.crt\nkeyfile $PWD/server.key"
        configure("\n".join([
            "allow_anonymous false", "password_file $PWD/passwd", "acl_file $PWD/acl", "psk_file $PWD/keys",
            "listener 8883", files,
            "listener 8884", files, "require_certificate true", "use_identity_as_username true", "crlfile $PWD/ca.crl",
            "listener 8885", files, "require_certificate true", "use_subject_as_username true",
            "listener 8886", files, "require_certificate true", "tls_version tlsv1.3",
            "listener 8887", "psk_hint plant", "use_identity_as_username true",
            "listener 8888", "psk_hint plant",
            "listener 8084", "protocol websockets", files, "",
        ]))

    def rights(self, *arguments, **options):
        """The topics show the user name that the broker has taken."""
        with Client(*arguments, **options) as client:
            return writable(client, self.TOPICS)

    def ask_server_only(self):
        yield "password", self.rights(8883, "ann", "secret", over=tls()), ["of/ann"]
        yield "TLS 1.2", login(8883, "ann", "secret", over=tls(newest=ssl.TLSVersion.TLSv1_2)), 0
        yield "a certificate alone", login(8883, over=tls("pump")), NOT_AUTHORIZED
        yield "a key", login(8883, "ann", "secret", over=psk("sensor", KEY)), CLOSED
        yield "WebSocket", self.rights(8084, "ann", "secret", over=websocket("/", tls())), ["of/ann"]

    def ask_common_name(self):
        yield "no user name", self.rights(8884, over=tls("pump")), ["of/pump-7"]
        yield "another user's login", self.rights(8884, "ann", "secret", over=tls("pump")), ["of/pump-7"]
        yield "a wrong password", self.rights(8884, "ann", "wrong", over=tls("pump")), ["of/pump-7"]
        yield "no common name", login(8884, "ann", "secret", over=tls("nameless")) != 0, True
        for name in None, "revoked", "forged":
            yield f"certificate {name}", login(8884, "ann", "secret", over=tls(name)), CLOSED

    def ask_subject(self):
        yield "rights", self.rights(8885, over=tls("pump")), ["subject"]
        yield "no list of revocations here", login(8885, over=tls("revoked")), 0

    def ask_certificate_and_password(self):
        yield "both", self.rights(8886, "ann", "secret", over=tls("pump")), ["of/ann"]
        yield "one", [login(8886, over=tls("pump")), login(8886, "ann", "secret", over=tls())], [NOT_AUTHORIZED, CLOSED]
        yield "TLS 1.2", login(8886, "ann", "secret", over=tls("pump", ssl.TLSVersion.TLSv1_2)), CLOSED

    def ask_pre_shared_keys(self):
        yield "identity", self.rights(8887, over=psk("sensor", KEY)), ["of/sensor"]
        yield "identity and user name", self.rights(8887, "ann", "secret", over=psk("sensor", KEY)), ["of/sensor"]
        yield "a short key", login(8887, over=psk("other", OTHER_KEY)), 0
        yield "wrong", [login(8887, over=psk("sensor", OTHER_KEY)), login(8887, over=psk("eve", KEY))], [CLOSED] * 2
        yield "no key", [login(port, "ann", "secret", over=tls()) for port in (8887, 8888)], [CLOSED] * 2
        yield "key and password", self.rights(8888, "ann", "secret", over=psk("sensor", KEY)), ["of/ann"]
        yield "key without a password", login(8888, over=psk("sensor", KEY)), NOT_AUTHORIZED


class PerListener(Installation):
    def build(self):
        configure("""
            per_listener_settings true

            listener 1883 127.0.0.1
            allow_anonymous true

            listener 1884
            password_file $PWD/staff
            acl_file $PWD/staff.acl

            listener 1885
            password_file $PWD/guests
            acl_file $PWD/guests.acl
            use_username_as_clientid true

            listener 1886
            allow_anonymous true
            mount_point tenant/

            listener 1887
        """)
        add_users("staff", {"ann": "staff-secret", "bob": "bob-secret"})
        add_users("guests", {"ann": "guest-secret", "eve": "eve-secret"})
        write("staff.acl", "user ann\ntopic staff/#\ntopic read all/#\n")
        write("guests.acl", "user ann\ntopic guests/#\npattern read all/#\n")

    def ask_logins(self):
        logins = (), ("ann", "staff-secret"), ("ann", "guest-secret"), ("bob", "bob-secret"), ("eve", "eve-secret")
        for port, admitted in (1883, [0, 1, 2, 3, 4]), (1884, [1, 3]), (1885, [2, 4]), (1887, []):
            yield port, [index for index, given in enumerate(logins) if login(port, *given) == 0], admitted

    def ask_rights(self):
        topics = ["staff/a", "guests/a", "all/a"]
        with Client(1883) as local:
            yield "no ACL", writable(local, topics), topics
            for port, password, own in (1884, "staff-secret", "staff/a"), (1885, "guest-secret", "guests/a"):
                with Client(port, "ann", password) as ann:
                    yield f"{port} writes", writable(ann, topics), [own]
                    ann.subscribe("#")
                    yield f"{port} reads", received(local, ann, topics, "all/end"), [own, "all/a"]

    def ask_user_name_as_client_id(self):
        with Client(1885, "eve", "eve-secret", id="one", version=4, clean=False):
            pass
        with Client(1885, "eve", "eve-secret", id="two", version=4, clean=False) as again:
            yield "the same session", again.has_session, True

    def ask_mount_point(self):
        with Client(1883) as local, Client(1886) as tenant:
            tenant.subscribe("#")
            # Mosquitto 2.0.11 fails to remove the mount point.
            topics = received(local, tenant, ["a", "tenant/b"], "tenant/end")
            yield "inwards", [topic.removeprefix("tenant/") for topic in topics], ["b"]
            local.subscribe("#")
            yield "outwards", received(tenant, local, ["c"], "end"), ["tenant/c"]

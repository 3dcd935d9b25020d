"""DTLS clients against a node, and an MQTT client on its peer. It runs in the node's folder, after the examples of the page."""

import contextlib
import http.server
import json
import os
import queue
import re
import select
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

import paho.mqtt.client as paho

PORT, MQTT_PORT = int(sys.argv[1]), int(sys.argv[2])
PATIENCE = 60
CCM8 = "PSK-AES128-CCM8"
KEY = "-psk_identity pump-1 -psk " + b"0123456789abcdef".hex()
COAP_KEY = "-u pump-1 -k 0123456789abcdef"
GET, POST, PUT, CREATED, CHANGED, CONTENT = 1, 2, 3, 0x41, 0x44, 0x45
BAD_REQUEST, FORBIDDEN = 0x80, 0x83
SHIPPED = Path(__file__).parents[2] / "release/etc/plugins"


def run(command: str) -> str:
    done = subprocess.run(command.split(), input=b"", capture_output=True, timeout=2 * PATIENCE)
    return (done.stdout + done.stderr).decode(errors="replace")


def until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, what
        time.sleep(0.05)


def shown(command: str, text: str) -> None:
    until(f"{command} shows {text}", lambda: text in run(command))


def logged(text: str) -> None:
    until(f"the log has {text}", lambda: any(text in it.read_text() for it in Path("log").glob("emqx.log*")))


def load(name: str, **dtls: str | None) -> None:
    """Loads one gateway with its shipped DTLS settings and these changes. None removes a line."""
    for plugin in ("coap", "lwm2m"):
        run(f"bin/emqx_ctl plugins unload emqx_{plugin}")
    file = Path(f"etc/plugins/emqx_{name}.conf")
    pattern = re.compile(rf"^{name}\.dtls\.(\w+) = (.*)$", re.M)
    settings = dict(pattern.findall((SHIPPED / file.name).read_text())) | dtls
    lines = "".join(f"{name}.dtls.{key} = {value}\n" for key, value in settings.items() if value)
    file.write_text(pattern.sub("", file.read_text()) + lines)
    said = run(f"bin/emqx_ctl plugins load emqx_{name}")
    assert "successfully" in said, said


class Application:
    """The MQTT client on the other node."""

    def __init__(self) -> None:
        self.messages: queue.Queue[bytes] = queue.Queue()
        self.client = paho.Client(*[paho.CallbackAPIVersion.VERSION2] if hasattr(paho, "CallbackAPIVersion") else [])
        self.client.on_message = lambda _client, _data, message: self.messages.put(message.payload)
        self.client.connect("127.0.0.1", MQTT_PORT)
        self.client.loop_start()
        for topic in ("up", "lwm2m/+/up/resp"):
            self.client.subscribe(topic)
            shown(f"bin/emqx_ctl routes show {topic}", "-> b")

    def receive(self) -> bytes:
        return self.messages.get(timeout=PATIENCE)


class Relay:
    """A NAT for one client. If it is lossy, it drops the first datagram of each kind in each direction."""

    def __init__(self, *, lossy: bool = False) -> None:
        self.inner = socket.socket(type=socket.SOCK_DGRAM)
        self.inner.bind(("127.0.0.1", 0))
        self.port: int = self.inner.getsockname()[1]
        self.lossy = lossy
        self.lost: set[tuple[bool, int]] = set()
        self.move("127.0.0.1")
        threading.Thread(target=self.forward, daemon=True).start()

    def move(self, ip: str) -> str:
        outer = socket.socket(type=socket.SOCK_DGRAM)
        outer.bind((ip, 0))
        self.outer = outer
        return f"{ip}:{outer.getsockname()[1]}"

    def forward(self) -> None:
        client = None
        while True:
            for ready in select.select([self.inner, self.outer], [], [])[0]:
                datagram, sender = ready.recvfrom(65536)
                is_up = ready is self.inner
                client = sender if is_up else client
                if self.drops(is_up, datagram):
                    continue
                if is_up:
                    self.outer.sendto(datagram, ("127.0.0.1", PORT))
                else:
                    self.inner.sendto(datagram, client)

    def drops(self, is_up: bool, datagram: bytes) -> bool:
        # HelloVerifyRequest, ServerHello, and the last flight, which begins with a ticket or a ChangeCipherSpec.
        kind = {(22, 3): 0, (22, 2): 1, (22, 4): 2, (20, 1): 2}.get((datagram[0], datagram[13]))
        if not self.lossy or kind is None or datagram[4] != 0 or (is_up, kind) in self.lost:
            return False
        self.lost.add((is_up, kind))
        return True


def s_client(suite: str, options: str = "", port: int = PORT) -> str:
    return f"openssl s_client -dtls1_2 -connect 127.0.0.1:{port} -cipher {suite}:@SECLEVEL=0 {options}"


class Device:
    """CoAP through `openssl s_client`. It ends without close_notify, like a device that loses its power."""

    def __init__(self, suite: str, options: str = "", port: int = PORT) -> None:
        command = s_client(suite, f"-quiet {options}", port).split()
        self.pipe, far = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self.process = subprocess.Popen(command, stdin=far, stdout=far, stderr=subprocess.DEVNULL)
        far.close()
        self.message_id = int.from_bytes(os.urandom(2), "big") >> 1

    def __enter__(self) -> "Device":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def receive(self, is_wanted: Callable[[bytes], bool], seconds: int = PATIENCE) -> bytes:
        self.pipe.settimeout(seconds)
        while True:
            message = self.pipe.recv(2048)
            assert message, f"{self.process.args} has ended"
            if message[0] >> 4 == 4 and message[1] >= 0x40:
                self.pipe.send(b"\x60\0" + message[2:4])
            if is_wanted(message):
                return message

    def ask(self, method: int, uri: str, payload: bytes = b"", *, observe: bool = False) -> int:
        """Returns the code of the answer. No part of the URI may have more than 12 bytes."""
        self.message_id += 1
        token, (path, _, query) = self.message_id.to_bytes(2, "big"), uri.partition("?")
        options = [(6, "")] * observe + [(11, it) for it in path.split("/")] + [(15, it) for it in query.split("&") if it]
        message, last = bytes([0x42, method]) + token + token, 0
        for number, value in options:
            message, last = message + bytes([number - last << 4 | len(value)]) + value.encode(), number
        for _ in range(PATIENCE // 2):
            self.pipe.send(message + (payload and b"\xff" + payload))
            with contextlib.suppress(TimeoutError):
                return self.receive(lambda it: it[1] >= 0x40 and it[4:6] == token, 2)[1]
        raise TimeoutError(uri)


def publishes(suite: str, options: str = "", port: int = PORT) -> None:
    with Device(suite, options, port) as device:
        assert device.ask(PUT, f"mqtt/up?c={device.process.pid}", suite.encode()) == CHANGED, suite
        assert application.receive() == suite.encode()


def libcoap(library: str, arguments: str) -> None:
    # It gives up a handshake after about five seconds, which loss on a busy machine can take.
    until(f"{library} connects: {arguments}", lambda: "cannot send" not in run(f"coap-client-{library} {arguments}"))


def libcoap_publishes(options: str, *, lossy: bool = False) -> None:
    for library in ("openssl", "gnutls"):
        relay = Relay(lossy=lossy)
        libcoap(library, f"{options} -m put -e {library} coaps://127.0.0.1:{relay.port}/mqtt/up?c={relay.port}")
        assert application.receive() == library.encode()
        assert not lossy or len(relay.lost) >= 3, relay.lost


def refused(command: str, alert: str, cause: str) -> None:
    said = run(command)
    assert f"alert {alert}" in said, said
    logged(cause)


def client_certificates() -> None:
    libcoap_publishes("-C ca.pem -c pump.pem -j pump.key")
    suite = "ECDHE-ECDSA-AES128-CCM8"
    publishes(suite, "-cert pump.pem -key pump.key -mtu 256")
    refused(s_client(suite), "handshake failure", "peer did not return a certificate")
    refused(s_client(suite, "-cert etc/certs/cert.pem -key etc/certs/key.pem"), "unknown ca", "invalid peer certificate")
    until("failures are counted", lambda: bool(re.search(r"tls.failures *: [1-9]", run("bin/emqx_ctl broker metrics"))))


def shipped_settings() -> None:
    load("coap")
    libcoap_publishes("-n")
    publishes("ECDHE-RSA-AES128-GCM-SHA256")
    publishes("AES256-SHA256:ECDHE-ECDSA-AES128-CCM8", "-CAfile etc/certs/cacert.pem -verify_return_error")
    publishes("ALL", "-mtu 256 -maxfraglen 512")
    refused(s_client("ALL").replace("-dtls1_2", "-dtls1"), "protocol version", "unsupported protocol")
    refused(s_client(CCM8, KEY), "handshake failure", "no shared cipher")
    load("coap", psk_ciphers="PSK-AES128-CBC-SHA")
    publishes("RSA-PSK-AES128-CBC-SHA", KEY)


def rsa_and_keys() -> None:
    run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout rsa.key -out rsa.pem")
    keyed = ["RSA-PSK-AES256-GCM-SHA384", "PSK-AES128-CBC-SHA", "ECDHE-PSK-AES128-CBC-SHA256"]
    certified = "ECDHE-RSA-AES128-GCM-SHA256,AES128-SHA"
    load("coap", certfile="rsa.pem", keyfile="rsa.key", ciphers=certified, psk_ciphers=",".join(keyed))
    for suite in [*keyed, CCM8, "RSA-PSK-AES128-CBC-SHA"]:
        publishes(suite, KEY)
    for suite in ("ECDHE-RSA-AES128-GCM-SHA256", "AES128-SHA"):
        publishes(suite)
    libcoap_publishes(COAP_KEY)
    libcoap_publishes("-n")


def resumption_and_no_renegotiation() -> None:
    for tickets in ("", "-no_ticket"):
        assert "New, " in run(s_client(CCM8, f"{KEY} {tickets} -sess_out session"))
        assert "Reused, " in run(s_client(CCM8, f"{KEY} {tickets} -sess_in session"))
    with Device(CCM8, f"{KEY} -no_ign_eof") as device:
        assert device.ask(GET, "mqtt/ping?c=again") == CONTENT
        device.pipe.send(b"R\n")
        assert device.process.wait(PATIENCE) != 0


def loss() -> None:
    publishes(CCM8, f"{KEY} -no_ticket -sess_in session", Relay(lossy=True).port)
    libcoap_publishes(COAP_KEY, lossy=True)


def an_observer_moves_and_hears_the_unload() -> None:
    relay = Relay()
    with Device(CCM8, KEY, relay.port) as device:
        assert device.ask(GET, "mqtt/down?c=mover", observe=True) == CONTENT
        shown("../b/bin/emqx_ctl routes show down", "-> a")
        for ip in ("127.0.0.1", "127.0.0.2"):
            address = relay.move(ip)
            assert device.ask(GET, "mqtt/ping?c=mover") == CONTENT
            shown("bin/emqx_ctl clients show mover", address)
            application.client.publish("down", address)
            device.receive(lambda it: it.endswith(address.encode()))
        run("bin/emqx_ctl clients kick mover")
        until("the association outlasts its session", lambda: device.ask(GET, "mqtt/ping?c=mover") == CONTENT)
        run("bin/emqx_ctl plugins unload emqx_coap")
        assert device.process.wait(PATIENCE) == 0


def lwm2m_without_a_certificate() -> None:
    def is_read(device: Device, value: str) -> None:
        application.client.publish("lwm2m/pump-1/dn", json.dumps({"reqID": 1, "msgType": "read", "data": {"path": "/3/0/0"}}))
        request = device.receive(lambda it: it[1] == GET and it not in answered)
        answered.add(request)
        token_bytes = request[0] & 15
        device.pipe.send(bytes([0x60 | token_bytes, CONTENT]) + request[2 : 4 + token_bytes] + b"\xc0\xff" + value.encode())
        assert json.loads(application.receive())["data"]["content"][0]["value"] == value

    answered: set[bytes] = set()
    Path("etc/psk.txt").write_text("pump-1:0123456789abcdef\nother:1\n")
    load("lwm2m", certfile=None, keyfile=None, psk_ciphers="PSK-AES128-CBC-SHA")
    for library in ("openssl", "gnutls"):
        libcoap(library, f"{COAP_KEY} -m post -t 40 -e </3/0> coaps://127.0.0.1:{PORT}/rd?ep=pump-1&by={library}&lt=900&lwm2m=1.0")
        assert json.loads(application.receive())["data"]["by"] == library
    relay = Relay(lossy=True)
    with Device(CCM8, f"{KEY} -sess_out session", relay.port) as device:
        assert device.ask(POST, "rd?ep=pump-1&lt=900&lwm2m=1.0", b"</3/0>") == CREATED
        assert json.loads(application.receive())["msgType"] == "register"
        shown("../b/bin/emqx_ctl routes show lwm2m/pump-1/dn/#", "-> a")
        relay.move("127.0.0.2")
        assert device.ask(POST, "rd/pump-1") == CHANGED
        is_read(device, "moved")
    with Device(CCM8, "-psk_identity other -psk 31") as device:
        assert device.ask(POST, "rd/pump-1") >> 5 == 4
        assert device.ask(POST, "rd?ep=pump-1&lwm2m=1.0") == BAD_REQUEST
    relay.move("127.0.0.3")
    # The second handshake comes from the address of the first.
    for options in ("-sess_in session", "-no_ticket"):
        with Device(CCM8, f"{KEY} {options}", relay.port) as device:
            assert device.ask(POST, "rd/pump-1") == CHANGED
            is_read(device, options)
    # After a restart of the gateway the handshake is enough.
    load("lwm2m", certfile=None, keyfile=None, psk_ciphers=CCM8)
    with Device(CCM8, KEY) as device:
        shown("bin/emqx_ctl clients show pump-1", "peername=127.0.0.1:")
        shown("../b/bin/emqx_ctl routes show lwm2m/pump-1/dn/#", "-> a")
        is_read(device, "restored")


def a_certificate_proves_one_lwm2m_device() -> None:
    load("lwm2m", verify="verify_peer", cacertfile="ca.pem")
    with Device("ECDHE-ECDSA-AES128-CCM8", "-cert pump.pem -key pump.key") as device:
        assert [device.ask(POST, f"rd?ep={name}&lwm2m=1.0") for name in ("pump-3", "pump-2")] == [BAD_REQUEST, CREATED]
        assert json.loads(application.receive())["data"]["ep"] == "pump-2"


def the_identity_reaches_the_acl_and_a_back_end() -> None:
    class BackEnd(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            logins.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.end_headers()

    logins: list[bytes] = []
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), BackEnd)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}/"
    Path("etc/plugins/emqx_auth_http.conf").write_text(f"auth.http.auth_req.url = {url}\nauth.http.auth_req.params = key=%C\n")
    shown("bin/emqx_ctl plugins load emqx_auth_http", "successfully")
    shown("bin/emqx_ctl acl add username pump-1 closed pub deny", "ok")
    load("coap", psk_ciphers=CCM8, peer_cert_as_username="cn", peer_cert_as_clientid="cn")
    with Device(CCM8, KEY) as device:
        assert device.ask(PUT, "mqtt/closed?c=any&u=any", b"1") == FORBIDDEN
        shown("bin/emqx_ctl clients show pump-1", "username=pump-1")
    assert b"key=pump-1" in logins, logins
    run("bin/emqx_ctl plugins unload emqx_auth_http")


def a_silent_new_address_gets_only_its_allowance() -> None:
    load("coap", psk_ciphers=CCM8)
    relay = Relay()
    with Device(CCM8, KEY, relay.port) as device:
        # A NON registration with the token 0x0001.
        device.pipe.send(b"\x52\1\0\1\0\1\x60\x54mqtt\5flood\x43c=f")
        device.receive(lambda it: it[1] == CONTENT)
        shown("../b/bin/emqx_ctl routes show flood", "-> a")
        relay.move("127.0.0.2")
        assert device.ask(GET, "mqtt/ping?c=f") == CONTENT
        began, received = time.monotonic(), 0
        device.pipe.settimeout(PATIENCE)
        # The client ends when it gets close_notify.
        while application.client.publish("flood", b"x" * 1000) and (notification := device.pipe.recv(2048)):
            received += len(notification)
            assert received < 270_000 + 1000 * (time.monotonic() - began)
        assert received > 200_000, received


def memory() -> None:
    def resident_after(hosts: range) -> int:
        for host in hosts:
            with Device(suite, f"{options} -bind 127.0.{host >> 8}.{host & 255}:0") as device:
                device.ask(GET, ".well-known/core")
        return int(re.findall(r"RssAnon:\s*(\d+)", status.read_text())[0]) * 1024

    status = Path(f"/proc/{run('bin/emqx pid').strip()}/status")
    for first, suite, options in ((1, CCM8, KEY), (601, "ECDHE-ECDSA-AES128-CCM8", "-cert pump.pem -key pump.key")):
        before = resident_after(range(first, first + 100))
        print(f"{suite}: {(resident_after(range(first + 100, first + 600)) - before) // 500} bytes for an idle association")


application = Application()
STEPS = [
    client_certificates,
    shipped_settings,
    rsa_and_keys,
    resumption_and_no_renegotiation,
    loss,
    an_observer_moves_and_hears_the_unload,
    lwm2m_without_a_certificate,
    a_certificate_proves_one_lwm2m_device,
    the_identity_reaches_the_acl_and_a_back_end,
    a_silent_new_address_gets_only_its_allowance,
]
for step in [memory] if "memory" in sys.argv else STEPS:
    step()
    print(f"ok: {step.__name__}", flush=True)

"""An application on node B commands two devices on node A: the running coap-node, and one of LwM2M 1.1 on aiocoap.

Arguments: the gateway's port, B's MQTT port, the folder of the nodes, and the `register` uplink of the guide.
"""

import asyncio
import base64
import json
import subprocess
import sys
from typing import Any

import aiocoap
import paho.mqtt.client as mqtt
from aiocoap import Message, resource

GATEWAY, MQTT, NODES, REGISTER = sys.argv[1:]
SENML_JSON = 110
Json = dict[str, Any]


async def routed(node: str, topic_filter: str) -> None:
    """Waits until a node has the route to the other one."""
    command = [f"{NODES}/{node}/bin/emqx_ctl", "routes", "show", topic_filter]
    while b" -> " not in (await asyncio.to_thread(subprocess.run, command, capture_output=True)).stdout:
        await asyncio.sleep(0.05)


class Application:
    """The MQTT side of one device."""

    def __init__(self, name: str) -> None:
        self.prefix = f"lwm2m/{name}"
        self.uplinks: dict[str, asyncio.Queue[Json]] = {"resp": asyncio.Queue(), "notify": asyncio.Queue()}
        self.loop = asyncio.get_running_loop()
        self.client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2) if hasattr(mqtt, "CallbackAPIVersion") else mqtt.Client()
        self.client.on_message = self.on_message
        self.client.connect("127.0.0.1", int(MQTT))
        self.client.subscribe(f"{self.prefix}/up/#")
        self.client.loop_start()

    def on_message(self, _client: mqtt.Client, _data: None, message: mqtt.MQTTMessage) -> None:
        uplink = json.loads(message.payload)
        # A device sends an empty ACK whenever it is slow.
        if uplink["msgType"] != "ack":
            self.loop.call_soon_threadsafe(self.uplinks[message.topic.split("/")[-1]].put_nowait, uplink)

    async def next(self, topic: str) -> Json:
        return await asyncio.wait_for(self.uplinks[topic].get(), 100)

    def send(self, msg_type: str, **data: Any) -> None:
        self.client.publish(f"{self.prefix}/dn", json.dumps({"msgType": msg_type, "data": data}))

    async def ask(self, msg_type: str, code: str, **data: Any) -> Json:
        self.send(msg_type, **data)
        answer = await self.next("resp")
        assert (answer["msgType"], answer["data"]["code"]) == (msg_type, code), answer
        print(f"ok: {self.prefix} {msg_type} {code}")
        return answer


def value(uplink: Json) -> Any:
    return uplink["data"]["content"][0]["value"]


def senml(text: str, **options: Any) -> Message:
    return Message(payload=json.dumps([{"n": "/3/0/0", "vs": text}]).encode(), content_format=SENML_JSON, **options)


class Value(resource.ObservableResource):
    """A resource that can be read, observed and written. aiocoap cuts and joins the blocks."""

    text = "long " * 1000
    written = b""
    observers = 0

    async def render_get(self, _request: Message) -> Message:
        return senml(self.text)

    async def render_put(self, request: Message) -> Message:
        self.written = request.payload
        return Message(code=aiocoap.CHANGED)

    def update_observation_count(self, count: int) -> None:
        self.observers = count


async def with_coap_node() -> None:
    application = Application("meter-1")
    await routed("a", "lwm2m/meter-1/up/#")
    await application.ask("read", "4.04", path="/99/0/0")
    await application.ask("discover", "2.05", path="/3/0")
    # Its first answer has the Observe number 1, and so is a notification.
    application.send("observe", path="/1/0/3")
    assert value(await application.next("notify")) == 60
    await application.ask("write", "2.04", path="/1/0/3", type="Integer", value=90)
    assert value(await application.ask("read", "2.05", path="/1/0/3")) == 90
    while value(await application.next("notify")) != 90:
        pass


async def with_aiocoap() -> None:
    application, site, state = Application("meter-2"), resource.Site(), Value()
    site.add_resource(["3", "0", "0"], state)
    site.add_resource(["5", "0", "0"], state)
    device, moved = [
        await aiocoap.Context.create_server_context(site, bind=("::ffff:127.0.0.1", 0), transports={"udp6": {"reuse_port": False}})
        for _ in range(2)
    ]

    async def request(context: aiocoap.Context, path: str, message: Message, code: str) -> None:
        message.set_request_uri(f"coap://127.0.0.1:{GATEWAY}/{path}")
        response = await context.request(message).response
        assert response.code.dotted == code, response
        print(f"ok: {path} {code}")

    await routed("a", "lwm2m/meter-2/up/#")
    register = "rd?ep=meter-2&lt=300&lwm2m=1.1&b=U"
    await request(device, register, Message(code=aiocoap.POST, payload=b"</1/0>,</3/0>"), "2.01")
    assert await application.next("resp") == json.loads(REGISTER)
    await routed("b", "lwm2m/meter-2/dn/#")

    assert value(await application.ask("read", "2.05", path="/3/0/0")) == state.text
    firmware = bytes(range(251)) * 200
    encoded = base64.b64encode(firmware).decode()
    await application.ask("write", "2.04", path="/5/0/0", type="Opaque", value=encoded, contentFormat="opaque")
    assert state.written == firmware
    await request(device, "dp", senml(state.text, code=aiocoap.POST), "2.04")
    assert value(await application.next("notify")) == state.text

    state.text = "first"
    assert value(await application.ask("observe", "2.05", path="/3/0/0")) == "first"
    for state.text in ["second", "third"]:
        state.updated_state()
        assert value(await application.next("notify")) == state.text
    await application.ask("cancel-observe", "2.05", path="/3/0/0")
    assert state.observers == 0

    await device.shutdown()
    objects = [f"/3303/{instance}" for instance in range(300)]
    links = ",".join(f"<{path}>" for path in objects).encode()
    await request(moved, "rd/meter-2", Message(code=aiocoap.POST, payload=links), "2.04")
    assert (await application.next("resp"))["data"]["objectList"] == objects
    assert value(await application.ask("read", "2.05", path="/3/0/0")) == "third"
    await request(moved, "rd/meter-2", Message(code=aiocoap.DELETE), "2.02")
    await request(moved, f"{register}&Q", Message(code=aiocoap.POST, payload=links), "2.01")
    assert (await application.next("resp"))["data"]["objectList"] == objects
    await moved.shutdown()


async def main() -> None:
    await asyncio.gather(with_coap_node(), with_aiocoap())


asyncio.run(main())

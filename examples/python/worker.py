"""Takes jobs from a shared subscription, and acknowledges each one after it is processed. Needs paho-mqtt 2.

Usage: python3 worker.py CLIENT_ID FILTER FILE     docs/guide/applications.md lists the environment variables
"""
import os
import sys

from paho.mqtt.client import Client, ConnectFlags, MQTTMessage, MQTTv5
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode

client_id, topic_filter, output = sys.argv[1:]


def process(job: str) -> None:
    """Stands for your work. A job can arrive twice. This blocks the network loop, so it must end within the keep-alive of 60 s."""
    print(f"processing {job}", flush=True)
    with open(output, "a", encoding="utf-8") as file:
        file.write(f"{job}\n")


def on_connect(client: Client, userdata: None, flags: ConnectFlags, reason: ReasonCode, properties: Properties | None) -> None:
    if reason.is_failure:
        sys.exit(f"connection refused: {reason}")
    client.subscribe(f"$share/workers/{topic_filter}", qos=1)


def on_subscribe(client: Client, userdata: None, mid: int, reasons: list[ReasonCode], properties: Properties | None) -> None:
    if reasons[0].is_failure:
        sys.exit(f"subscription refused: {reasons[0]}")
    print("subscribed", flush=True)


def on_message(client: Client, userdata: None, message: MQTTMessage) -> None:
    # An exception ends the program before the PUBACK, so the broker keeps the job.
    process(message.payload.decode(errors="replace"))
    client.ack(message.mid, message.qos)


client = Client(CallbackAPIVersion.VERSION2, client_id, protocol=MQTTv5, manual_ack=True, reconnect_on_failure=False)
client.tls_set(ca_certs=os.environ["MQTT_CA"])
client.username_pw_set(os.environ["MQTT_USERNAME"], os.environ["MQTT_PASSWORD"])
client.on_connect = on_connect
client.on_subscribe = on_subscribe
client.on_message = on_message

# A persistent session needs both an expiry interval and clean_start=False.
session = Properties(PacketTypes.CONNECT)
session.SessionExpiryInterval = 24 * 60 * 60
client.connect(os.environ["MQTT_HOST"], int(os.environ.get("MQTT_PORT", "8883")), clean_start=False, properties=session)
client.loop_forever()
sys.exit("connection lost")

"""Publishes messages with QoS 1, and fails unless the broker accepts each one. Needs paho-mqtt 2.

Usage: python3 publisher.py TOPIC MESSAGE...     docs/guide/applications.md lists the environment variables
"""
import os
import sys
from queue import Queue

from paho.mqtt.client import Client, MQTTv5
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.reasoncodes import ReasonCode

TIMEOUT_SECONDS = 30

topic, *messages = sys.argv[1:]
answers: Queue[ReasonCode] = Queue()


def require_success(request: str) -> None:
    reason = answers.get(timeout=TIMEOUT_SECONDS)
    if reason.is_failure:
        sys.exit(f"{request} refused: {reason}")


# MQTT 3.1.1 has no way to tell a publisher that its message was refused.
client = Client(CallbackAPIVersion.VERSION2, protocol=MQTTv5, reconnect_on_failure=False)
client.tls_set(ca_certs=os.environ["MQTT_CA"])
client.username_pw_set(os.environ["MQTT_USERNAME"], os.environ["MQTT_PASSWORD"])
client.on_connect = lambda client, userdata, flags, reason, properties: answers.put(reason)
# wait_for_publish() also returns after a refusal. Only this callback gets the reason code of the PUBACK.
client.on_publish = lambda client, userdata, mid, reason, properties: answers.put(reason)

client.connect(os.environ["MQTT_HOST"], int(os.environ.get("MQTT_PORT", "8883")))
client.loop_start()
require_success("connection")
for message in messages:
    client.publish(topic, message, qos=1)
    require_success("publish")
    print(f"sent {message}", flush=True)
client.disconnect()
client.loop_stop()

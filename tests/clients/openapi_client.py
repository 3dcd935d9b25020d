"""Uses the package `generated`, which openapi.sh has made from the OpenAPI document, with the node at $API."""

import base64
import json
import os
from http import HTTPStatus

from generated import AuthenticatedClient
from generated.api.clients import get_clients
from generated.api.listeners import get_listeners
from generated.api.publish import post_mqtt_publish
from generated.api.queues import get_clients_clientid_mqueue_download
from generated.api.tenants import get_tenants_name, post_tenants
from generated.models import PostMqttPublishBody, PostTenantsBody, Refusal
from generated.types import File


def log_in(password: str) -> AuthenticatedClient:
    token = base64.b64encode(f"admin:{password}".encode()).decode()
    return AuthenticatedClient(os.environ["API"], token, prefix="Basic", raise_on_unexpected_status=True)


def main() -> None:
    client = log_in("public")
    listeners = get_listeners.sync(client=client).data[0].listeners
    assert "mqtt:tcp:external" in [listener.identifier for listener in listeners], listeners

    tenant = PostTenantsBody(name="acme", description="A customer")
    assert post_tenants.sync(client=client, body=tenant).code == 0
    assert get_tenants_name.sync("acme", client=client).data.description == "A customer"
    again = post_tenants.sync_detailed(client=client, body=tenant)
    assert again.status_code == HTTPStatus.CONFLICT and isinstance(again.parsed, Refusal), again

    assert [it.clientid for it in get_clients.sync(client=client, field_limit=10).data] == ["away"]
    assert post_mqtt_publish.sync(client=client, body=PostMqttPublishBody(topic="t", payload="kept", qos=1)).code == 0
    queue = get_clients_clientid_mqueue_download.sync("away", client=client)
    assert isinstance(queue, File) and json.loads(queue.payload.readline())["topic"] == "t", queue
    unknown = get_clients_clientid_mqueue_download.sync_detailed("nobody", client=client)
    assert unknown.status_code == HTTPStatus.NOT_FOUND and isinstance(unknown.parsed, Refusal), unknown

    assert get_clients.sync_detailed(client=log_in("wrong")).status_code == HTTPStatus.UNAUTHORIZED


if __name__ == "__main__":
    main()

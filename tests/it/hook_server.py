"""A hook server for hook_servers.rs. Usage: hook_server.py PROTO_DIR NAME PORT HOOK[=FILTER],... [KEY CERT CA]

It appends each call to NAME.calls. Words in the password, topic or payload of a request choose the answer.
"""

import importlib
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict
from grpc_tools import protoc

PROTO_DIR, NAME, PORT, HOOKS, *TLS_FILES = sys.argv[1:]
assert protoc.main(["protoc", f"-I{PROTO_DIR}", "--python_out=.", "--grpc_python_out=.", f"{PROTO_DIR}/exhook.proto"]) == 0
sys.path.append(str(Path.cwd()))
pb = importlib.import_module("exhook_pb2")
WRITING = threading.Lock()


def wait_for(file: str) -> None:
    while not Path(file).exists():
        time.sleep(0.01)


def rule(words: str) -> Any:
    if words.startswith("gate/"):
        wait_for("gate")
    for word, kind, result in [("yes", "STOP_AND_RETURN", True), ("no", "STOP_AND_RETURN", False), ("maybe", "CONTINUE", True)]:
        if f"{NAME}-{word}" in words:
            return pb.ValuedResponse(type=kind, bool_result=result)
    if f"{NAME}-fails" in words:
        raise ValueError(words)
    return pb.ValuedResponse(type="IGNORE")


def review(message: Any) -> Any:
    verb, *rest = message.payload.decode().split()
    if verb == "await":
        wait_for(rest[0])
    if verb == "drop":
        message.headers["allow_publish"] = "false"
    if verb == "move":
        message.topic, message.qos = rest[0], int(rest[1])
    message.payload += f" +{NAME}".encode()
    return pb.ValuedResponse(type="STOP_AND_RETURN" if verb == "stop" else "CONTINUE", message=message)


def answer(method: str, request: Any, _context: grpc.ServicerContext) -> Any:
    call = {"call": method, **MessageToDict(request, preserving_proto_field_name=True)}
    if "message" in call:
        call["message"]["payload"] = request.message.payload.decode()
    with WRITING, open(f"{NAME}.calls", "a") as calls:
        calls.write(json.dumps(call) + "\n")
    if method == "OnProviderLoaded":
        wanted = (hook.split("=") for hook in HOOKS.split(","))
        return pb.LoadedResponse(hooks=[pb.HookSpec(name=name, topics=topics) for name, *topics in wanted])
    if method == "OnClientAuthenticate":
        return rule(request.clientinfo.password)
    if method == "OnClientCheckAcl":
        return rule(request.topic)
    return review(request.message) if method == "OnMessagePublish" else pb.EmptySuccess()


server = grpc.server(ThreadPoolExecutor(32))
methods = {it.name: partial(answer, it.name) for it in pb.DESCRIPTOR.services_by_name["HookProvider"].methods}
importlib.import_module("exhook_pb2_grpc").add_HookProviderServicer_to_server(SimpleNamespace(**methods), server)
if TLS_FILES:
    key, certificate, authority = (Path(file).read_bytes() for file in TLS_FILES)
    server.add_secure_port(f"127.0.0.1:{PORT}", grpc.ssl_server_credentials([(key, certificate)], authority, True))
else:
    server.add_insecure_port(f"127.0.0.1:{PORT}")
server.start()
server.wait_for_termination()

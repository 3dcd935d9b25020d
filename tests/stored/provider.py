"""An OpenID provider on 127.0.0.1:9000 for the client `mq`. It has no login page: a code is the Base64 of the claims that it signs."""

import base64
import json
import subprocess
import tempfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

ISSUER = "http://127.0.0.1:9000"
CLIENT = "Basic " + base64.b64encode(b"mq:secret-of-the-client").decode()
# The same Ed25519 key at each start, as a node caches the public key.
KEY = bytes.fromhex("302e020100300506032b657004220420") + bytes(range(32))


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*arguments: str) -> bytes:
    return subprocess.run(["openssl", *arguments], input=KEY, capture_output=True, check=True).stdout


def sign(claims: dict[str, object]) -> str:
    signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "EdDSA"}, claims))
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(signed)
        file.flush()
        signature = openssl("pkeyutl", "-sign", "-rawin", "-keyform", "DER", "-inkey", "/dev/stdin", "-in", file.name)
    return f"{signed}.{encode(signature)}"


DOCUMENTS = {
    "/keys": {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": encode(openssl("pkey", "-inform", "DER", "-pubout", "-outform", "DER")[-32:])}]},
    "/.well-known/openid-configuration": {
        "issuer": ISSUER,
        "authorization_endpoint": ISSUER,
        "token_endpoint": f"{ISSUER}/token",
        "jwks_uri": f"{ISSUER}/keys",
        "response_types_supported": ["code"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["EdDSA"],
    },
}


class Provider(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.answer(200 if self.path in DOCUMENTS else 404, DOCUMENTS.get(self.path))

    def do_POST(self) -> None:
        form = parse_qs(self.rfile.read(int(self.headers["content-length"])).decode())
        if self.headers["authorization"] != CLIENT:
            return self.answer(401, {"error": "invalid_client"})
        claims = json.loads(base64.b64decode(form["code"][0])) | {"iss": ISSUER, "aud": "mq", "iat": 1, "exp": 99_999_999_999}
        self.answer(200, {"id_token": sign(claims), "access_token": "a", "token_type": "Bearer"})

    def answer(self, status: int, document: object) -> None:
        body = json.dumps(document).encode()
        self.send_response_only(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


with ThreadingHTTPServer(("127.0.0.1", 9000), Provider) as server:
    server.serve_forever()

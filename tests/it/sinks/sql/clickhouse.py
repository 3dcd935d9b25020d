"""The engine of a current ClickHouse, from the package chdb-core, as a small HTTP server. Usage: clickhouse.py DIRECTORY PORT

The package has no HTTP interface. This one runs the body of each POST, and ignores the URL and the login.
"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock

import chdb

CONNECTION = chdb.connect(sys.argv[1])
LOCK = Lock()


def run(statement: str) -> tuple[int, bytes]:
    try:
        with LOCK:
            return 200, CONNECTION.query(statement, "TabSeparated").bytes()
    except Exception as error:
        return 500, str(error).encode()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        status, body = run(self.rfile.read(int(self.headers["content-length"])).decode())
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Handler).serve_forever()

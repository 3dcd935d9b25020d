"""A web server that prints the path and the body of each request, after the word `refused` if it refuses it.

Usage: receiver.py STATUS_OF_DEAD STATUS_OF_OTHERS
"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Receiver(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        status = int(sys.argv[1 if self.path.endswith("/dead") else 2])
        sys.stdout.write(f"{'' if status == 200 else 'refused '}{self.path} {body}\n")
        sys.stdout.flush()
        self.send_response_only(status)
        self.send_header("content-length", "0")
        self.end_headers()


with ThreadingHTTPServer(("", 9000), Receiver) as server:
    print("listening", flush=True)
    server.serve_forever()

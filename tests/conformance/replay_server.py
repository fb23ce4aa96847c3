"""A server that answers any order with the proof and the output of a case."""

import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

from files import Files
from forgery import OUTPUT, PROOF

# Longest delay of the server's shutdown.
POLL_INTERVAL_S = 0.005


@contextmanager
def replaying(files: Files) -> Iterator[str]:
    """Serves on loopback until the end of the block, and yields the URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            output = files.get(OUTPUT, b"")
            self.send_response(200)
            self.send_header("Slice-Id", "case")
            self.send_header("Slice-Outcome", "done")
            self.send_header("Slice-Proof", b64encode(files.get(PROOF, b"")).decode())
            self.send_header("Content-Length", str(len(output)))
            self.end_headers()
            self.wfile.write(output)

        def do_GET(self) -> None:
            self.send_error(404)

        def log_message(self, *arguments: object) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[POLL_INTERVAL_S]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()

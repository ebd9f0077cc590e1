"""A fake server that sends INFO like a NATS server and crashes on a request to ``$JS.API.INFO``.

If it is given a store directory, it refuses to start on that directory after a crash.
"""

import os
import socketserver
import sys
from contextlib import suppress
from pathlib import Path

_INFO = b'INFO {"server_id":"E","server_name":"E","version":"0.0.1","max_payload":1048576,"headers":true}\r\n'


class _Client(socketserver.StreamRequestHandler):
    """A connection that responds only to PING."""

    def handle(self) -> None:
        with suppress(ConnectionError):  # The traceback of a reset connection would look like the crash report.
            self._serve()

    def _serve(self) -> None:
        self.wfile.write(_INFO)
        for line in self.rfile:
            if line.startswith(b"PUB $JS.API.INFO "):
                for folder in sys.argv[2:]:
                    Path(folder).mkdir(parents=True)
                sys.stderr.write(f"starting\npanic: asked for INFO with {os.environ.get('TOKEN')}\n")
                os._exit(1)
            if line.startswith(b"PING"):
                self.wfile.write(b"PONG\r\n")


if __name__ == "__main__":
    if any(Path(folder).exists() for folder in sys.argv[2:]):
        sys.exit("panic: what is stored cannot be read")
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    with socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), _Client) as server:
        server.daemon_threads = True
        server.serve_forever()

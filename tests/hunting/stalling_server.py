"""A fake server that answers each request with ``{}``, and none after a request to ``$JS.API.INFO``.

It then still sends INFO and responds to PING, like a server whose API workers have deadlocked.
"""

import socketserver
import sys
import threading
from contextlib import suppress

_INFO = b'INFO {"server_id":"E","server_name":"E","version":"0.0.1","max_payload":1048576,"headers":true}\r\n'
_has_stalled = threading.Event()


class _Client(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        sids: dict[bytes, bytes] = {}
        with suppress(ConnectionError):
            self.wfile.write(_INFO)
            for line in self.rfile:
                match line.split():
                    case [b"PING"]:
                        self.wfile.write(b"PONG\r\n")
                    case [b"SUB", subject, sid]:
                        sids[subject] = sid
                    case [b"PUB", subject, reply, _] if not _has_stalled.is_set():
                        self.wfile.write(b"MSG %s %s 2\r\n{}\r\n" % (reply, sids[reply]))
                        if subject == b"$JS.API.INFO":
                            _has_stalled.set()


if __name__ == "__main__":
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    with socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), _Client) as server:
        server.daemon_threads = True
        server.serve_forever()

"""The protocol trace has the same format as nats-server's."""

from pathlib import Path

import pytest

from refjs.core.wire.parser import Parser
from refjs.server.log.logs import Log
from refjs.server.log.protocol_trace import Tracer


def traced(
    tmp_path: Path, *, incoming: bytes = b"", outgoing: bytes = b"", shown_max: int = 0, headers_only: bool = False
) -> list[str]:
    """Return the trace of what a client sends and receives, without timestamps."""
    log = Log(str(tmp_path / "log"), trace=True, with_time=False)
    tracer = Tracer(log, shown_max=shown_max, headers_only=headers_only)
    tracer.trace_incoming("127.0.0.1:5 - cid:7", Parser().feed(incoming))
    tracer.trace_outgoing("127.0.0.1:5 - cid:7", outgoing)
    log.close()
    return [line.partition("[TRC] ")[2] for line in (tmp_path / "log").read_text().splitlines()]


def test_incoming_operations_are_traced_with_secrets_redacted(tmp_path: Path) -> None:
    """Every operation is shown with its arguments. Payloads are quoted, and secrets are redacted."""
    client = (
        b'CONNECT {"verbose":true,"pass":"secret","headers":true}\r\nSUB foo q 1\r\nSUB bar 2\r\nUNSUB 2 1\r\n'
        b"PUB foo r 5\r\nhello\r\nHPUB bar 14 19\r\nNATS/1.0\r\nA:\r\nhello\r\nPING\r\nPONG\r\n"
    )
    assert traced(tmp_path, incoming=client) == [
        '127.0.0.1:5 - cid:7 - <<- [CONNECT {"verbose":true,"pass":"[REDACTED]","headers":true}]',
        "127.0.0.1:5 - cid:7 - <<- [SUB foo q 1]",
        "127.0.0.1:5 - cid:7 - <<- [SUB bar 2]",
        "127.0.0.1:5 - cid:7 - <<- [UNSUB 2 1]",
        "127.0.0.1:5 - cid:7 - <<- [PUB foo r 5]",
        '127.0.0.1:5 - cid:7 - <<- MSG_PAYLOAD: ["hello"]',
        "127.0.0.1:5 - cid:7 - <<- [HPUB bar 14 19]",
        '127.0.0.1:5 - cid:7 - <<- MSG_PAYLOAD: ["NATS/1.0\\r\\nA:\\r\\nhello"]',
        "127.0.0.1:5 - cid:7 - <<- [PING]",
        "127.0.0.1:5 - cid:7 - <<- [PONG]",
    ]


def test_outgoing_operations_are_traced(tmp_path: Path) -> None:
    """Every frame of a write is shown, even one whose payload looks like a frame."""
    server = b"+OK\r\nMSG foo 1 r 7\r\nPING\r\nx\r\nPONG\r\n-ERR 'Unknown Protocol Operation'\r\n"
    assert traced(tmp_path, outgoing=server) == [
        "127.0.0.1:5 - cid:7 - ->> [OK]",
        "127.0.0.1:5 - cid:7 - ->> [MSG foo 1 r 7]",
        '127.0.0.1:5 - cid:7 - ->> MSG_PAYLOAD: ["PING\\r\\nx"]',
        "127.0.0.1:5 - cid:7 - ->> [PONG]",
        "127.0.0.1:5 - cid:7 - ->> [-ERR Unknown Protocol Operation]",
    ]


@pytest.mark.req("CFG-TOP-001", "CFG-TOP-002", "CFG-CLI-012")
def test_traced_payloads_can_be_truncated_or_limited_to_headers(tmp_path: Path) -> None:
    """A trace can show a limited number of bytes, or only the headers. A message without headers then shows none."""
    hello = b"NATS/1.0\r\nA: b\r\nC:d\r\n\r\nhello\r\n"
    said = b'CONNECT {"headers":true}\r\nPUB a 11\r\nhello world\r\nHPUB a 23 28\r\n' + hello
    reported = b"HMSG a 1 23 28\r\n" + hello + b"MSG a 1 2\r\nhi\r\n"
    lines = traced(tmp_path, incoming=said, outgoing=reported, shown_max=5)
    payloads = [line.partition("PAYLOAD: ")[2] for line in lines if "PAYLOAD" in line]
    assert payloads == ['["hello..."]', '["NATS/..."]', '["NATS/..."]', '["hi"]']
    (tmp_path / "log").unlink()
    lines = traced(tmp_path, incoming=said, outgoing=reported, headers_only=True)
    payloads = [line.partition("PAYLOAD: ")[2] for line in lines if "PAYLOAD" in line]
    assert payloads == ['["NATS/1.0\\r\\nA: b\\r\\nC:d"]'] * 2

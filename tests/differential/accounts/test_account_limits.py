"""Account limits and server batch limits give the same errors and the same usage counts as in nats-server."""

import json
import re
from typing import Final

import pytest

from tests.differential.layouts.pool import Servers, connected
from tests.support.requester import Json

pytestmark = [pytest.mark.peer, pytest.mark.layouts(alternate=True)]

Step = tuple[str, bytes, bytes]

_TIME: Final = re.compile(r'"(?!0001)\d{4}-\d\d-\d\dT[0-9:.]+Z"')

BIG: Final = b"x" * 600
INFO: Final[Step] = ("$JS.API.INFO", b"", b"")


def stream(name: str, verb: str = "CREATE", **fields: Json) -> Step:
    """Return the request that creates or updates a stream."""
    body = {"name": name, "subjects": [f"{name.lower()}.>"], "storage": "memory", **fields}
    return f"$JS.API.STREAM.{verb}.{name}", json.dumps(body).encode(), b""


def consumer(name: str, **fields: Json) -> Step:
    """Return the request that creates a consumer on the stream S."""
    body = {"stream_name": "S", "config": {"durable_name": name, "ack_policy": "explicit", **fields}}
    return f"$JS.API.CONSUMER.CREATE.S.{name}", json.dumps(body).encode(), b""


def batch(name: str, sequence: int = 1, subject: str = "s.a", body: bytes = b"x", commit: str = "") -> Step:
    """Return a message of an atomic batch."""
    end = f"Nats-Batch-Commit: {commit}\r\n" if commit else ""
    block = f"NATS/1.0\r\nNats-Batch-Id: {name}\r\nNats-Batch-Sequence: {sequence}\r\n{end}\r\n"
    return subject, body, block.encode()


def reserved(storage: str) -> list[Step]:
    """Return steps for streams that together reserve more than 1000 bytes, and for one that grows too large."""
    return [
        stream("S", storage=storage, max_bytes=600),
        stream("T", storage=storage, max_bytes=600),
        stream("T", storage=storage, max_bytes=400),
        stream("S", "UPDATE", storage=storage, max_bytes=601),
        stream("S", "UPDATE", storage=storage, max_bytes=500),
    ]


PUBLISHED: Final[list[Step]] = [("s.a", BIG, b""), ("s.a", BIG, b"")]
IN_BATCHES: Final[list[Step]] = [
    stream("S", allow_atomic=True),
    ("s.a", b"x", b""),
    batch("a"),
    batch("a", 2, body=BIG),
    batch("a", 9, body=BIG, commit="x"),
    batch("b" * 65, body=BIG),
    batch("a", 2, commit="1"),
    stream("S", "UPDATE", allow_atomic=False),
    batch("a", body=BIG),
    stream("S", "UPDATE", sealed=True),
    batch("a", body=BIG),
    ("s.a", BIG, b""),
]
ACCOUNTS: Final[dict[str, list[Step]]] = {
    "max_mem: 500": IN_BATCHES,
    "max_mem: 1000": [stream("S"), *PUBLISHED, *reserved("memory")],
    "max_file: 1000": [stream("S", storage="file"), *PUBLISHED, *reserved("file")],
    "max_mem: 0": [stream("S"), stream("T", storage="file")],
    "max_streams: 1": [stream("S"), stream("T"), stream("S")],
    "max_consumers: 1": [stream("S"), consumer("C"), consumer("D"), stream("T", max_consumers=5)],
    "max_bytes: true": [stream("S"), stream("S", max_bytes=5), stream("S", "UPDATE")],
    "memory_max_stream_bytes: 100": [stream("S", max_bytes=101), stream("S", max_bytes=100), stream("T")],
    "disk_max_stream_bytes: 100": [stream("S", storage="file", max_bytes=101), stream("S", storage="file")],
    "max_ack_pending: 10": [stream("S"), consumer("C"), consumer("D", max_ack_pending=11)],
    "max_mem: 100, max_streams: 1, max_bytes: true": [
        stream("S"), stream("S", max_bytes=200), stream("S", max_bytes=50), stream("T", max_bytes=500)
    ],
}  # fmt: skip
BATCHES: Final = [
    stream("S", allow_atomic=True),
    stream("T", allow_atomic=True),
    *(batch(f"s{number}") for number in range(4)),
    *(batch(f"t{number}", subject="t.a") for number in range(3)),
    *(batch("s0", sequence) for sequence in range(2, 6)),
]


def judge(servers: Servers, config: str, steps: list[Step]) -> None:
    """Run the steps on both sides with the same configuration, and then ask for the account's usage."""
    with servers.pair(config, jetstream=False) as pair, connected(pair) as both:
        said = [[requester.request(*step) for step in [*steps, INFO]] for requester in both]
    real, ours = ([_TIME.sub('"TIME"', answer.decode()) for answer in answers] for answers in said)
    assert ours == real


@pytest.mark.req("STR-ACC-001", "STR-ACC-002", "STR-BAT-017", "STR-CFG-042", "STR-UPD-009", "STR-LIM-012", "CFG-JS-003")
@pytest.mark.req("ERR-10002", "ERR-10026", "ERR-10027", "ERR-10028", "ERR-10047", "ERR-10113", "ERR-10121", "ERR-10122")
@pytest.mark.parametrize("limits", ACCOUNTS)
@pytest.mark.long
def test_exceeding_an_account_limit_gets_the_same_error(servers: Servers, limits: str) -> None:
    """A stream, consumer or message beyond an account's limit gets the same error, and changes nothing."""
    account = f"A {{ users: [{{user: a, password: p}}], jetstream: {{ {limits} }} }}"
    judge(servers, f"jetstream {{ store_dir: js }}\naccounts {{ {account} }}\nno_auth_user: a\n", ACCOUNTS[limits])


@pytest.mark.req("ERR-10039", "STR-API-012")
@pytest.mark.layouts("standalone", "cluster", "operator", "callout")  # With a leaf node, neither server responds.
def test_account_without_jetstream_has_every_request_rejected(servers: Servers) -> None:
    """If JetStream is not enabled for an account, every request is rejected with that reason."""
    config = "jetstream { store_dir: js }\naccounts { A { users: [{user: a, password: p}] } }\nno_auth_user: a\n"
    judge(servers, config, [stream("S"), consumer("C"), ("$JS.API.STREAM.NAMES", b"", b"")])


@pytest.mark.req("CFG-JS-009", "STR-BAT-004", "ERR-10199", "ERR-10210")
@pytest.mark.parametrize(
    "limits", ["max_inflight_per_stream: 2", "max_inflight_total: 3", "max_msgs: 3", "max_msgs: -1, timeout: '0s'"]
)
def test_batches_beyond_the_configured_limits_are_rejected(servers: Servers, limits: str) -> None:
    """Too many or too large batches are rejected at the configured limit. A limit of 0 or less is the default."""
    judge(servers, f"jetstream {{ store_dir: js\n limits {{ batch {{ {limits} }} }} }}\n", BATCHES)

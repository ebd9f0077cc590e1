"""Scripts about which accounts have JetStream, and with which limits (CFG-JS-003, CFG-JS-004, PRO-AUT-010)."""

import json
from typing import Final

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import JetStreamBounds
from tests.differential.accounts.security_play import Ask, Say, Script, Step, connect, listen
from tests.differential.accounts.security_words import P, user

_CONFIG: Final = """accounts {
    L { jetstream: {max_memory: 1000, max_store: 5000, max_streams: 2, max_consumers: 2, max_ack_pending: 100}
        users: [{user: l, password: p}] }
    R { jetstream: {max_memory: 10000, max_store: 50000, memory_max_stream_bytes: 3000,
        disk_max_stream_bytes: 4000, max_bytes_required: true, max_consumers: 1}
        users: [{user: r, password: p}] }
    U { jetstream: enabled, users: [{user: u, password: p}] }
    Z { jetstream: {max_memory: 0}, users: [{user: z, password: p}] }
    N { users: [{user: n, password: p}] } }"""

_SECURITY: Final = SecurityConfig(
    accounts=(
        AccountConfig(
            "L",
            users=(user("l"),),
            jetstream=JetStreamLimits(
                max_memory=1000, max_storage=5000, max_streams=2, max_consumers=2, max_ack_pending=100
            ),
        ),
        AccountConfig(
            "R",
            users=(user("r"),),
            jetstream=JetStreamLimits(
                max_memory=10000,
                max_storage=50000,
                max_consumers=1,
                memory_max_stream_bytes=3000,
                storage_max_stream_bytes=4000,
                max_bytes_required=True,
            ),
        ),
        AccountConfig("U", users=(user("u"),), jetstream=JetStreamLimits()),
        AccountConfig("Z", users=(user("z"),), jetstream=JetStreamLimits(max_memory=0)),
        AccountConfig("N", users=(user("n"),)),
    )
)


def api(client: str, endpoint: str, **body: object) -> Ask:
    """Return a request to the API."""
    return Ask(client, f"$JS.API.{endpoint}", json.dumps(body).encode() if body else b"")


def stream(client: str, name: str, what: str = "CREATE", **config: object) -> Ask:
    """Return a request to create or update a stream whose subjects start with its name in lower case."""
    whole = {"name": name, "subjects": [f"{name.lower()}.>"], **config}
    return api(client, f"STREAM.{what}.{name}", **whole)


def consumer(client: str, stream_: str, name: str, **config: object) -> Ask:
    """Return a request to create a consumer."""
    whole = {"durable_name": name, "ack_policy": "explicit", **config}
    return api(client, f"CONSUMER.CREATE.{stream_}.{name}", stream_name=stream_, config=whole)


def come(name: str) -> Say:
    """Return a step in which a client logs in and subscribes to its inbox."""
    return Say(name, connect(name, P) + listen(name))


def publish(client: str, subject: str, size: int, times: int = 1) -> list[Step]:
    """Return publishes that ask for an ack."""
    return [Ask(client, subject, b"x" * size) for _ in range(times)]


def script(name: str, steps: list[Step], *requirements: str) -> Script:
    """Return a script that uses the accounts above."""
    return Script(name, _CONFIG, BrokerOptions(security=_SECURITY), tuple(steps), requirements)


STREAMS: Final = script(
    "streams within the limits of an account",
    [
        come("l"), api("l", "INFO"),
        stream("l", "A", storage="memory", max_bytes=2000), stream("l", "A", max_bytes=6000),
        *[stream("l", "A", storage="memory", max_bytes=600)] * 2, api("l", "INFO"),
        stream("l", "B", storage="memory", max_bytes=600), stream("l", "B", storage="memory", max_bytes=400),
        stream("l", "C"), stream("l", "C", max_bytes=999999), stream("l", "A", storage="memory", max_bytes=601),
        stream("l", "A", "UPDATE", storage="memory", max_bytes=2000),
        stream("l", "A", "UPDATE", storage="memory", max_bytes=-1),
        stream("l", "D", "UPDATE", max_bytes=9999999), api("l", "INFO"),
    ],
    "CFG-JS-003", "PRO-AUT-010", "STR-API-020",
)  # fmt: skip

MESSAGES: Final = script(
    "messages within the limits of an account",
    [
        come("l"), stream("l", "A", storage="memory"), stream("l", "B"),
        *publish("l", "a.x", 400, 4), *publish("l", "a.y", 143), *publish("l", "a.y", 143), *publish("l", "a.y", 142),
        *publish("l", "b.x", 2000, 4), api("l", "INFO"),
        Ask("l", "$JS.API.STREAM.PURGE.A"), *publish("l", "a.x", 400, 3),
        stream("l", "A", "UPDATE", storage="memory", max_msgs=1),
        *publish("l", "a.x", 400, 2), *publish("l", "a.x", 900), api("l", "INFO"),
        come("z"), stream("z", "A", storage="memory"), stream("z", "B"), *publish("z", "b.x", 10000),
    ],
    "CFG-JS-003", "PRO-AUT-010",
)  # fmt: skip

CONSUMERS: Final = script(
    "consumers within the limits of an account",
    [
        come("l"), stream("l", "A"), stream("l", "B"),
        *(consumer("l", "A", f"C{number}") for number in range(4)), consumer("l", "B", "C"),
        *(consumer("l", "B", "D", max_ack_pending=number) for number in (101, 100, 50, -1)),
        consumer("l", "B", "E"), api("l", "CONSUMER.INFO.B.C"), api("l", "INFO"),
        come("r"), stream("r", "A", max_bytes=100), consumer("r", "A", "C", max_ack_pending=2000),
        consumer("r", "A", "D"),
    ],
    "CFG-JS-003", "PRO-AUT-010",
)  # fmt: skip

SIZES: Final = script(
    "sizes of streams within the limits of an account",
    [
        come("r"), api("r", "INFO"), stream("r", "A", storage="memory"), stream("r", "A"),
        stream("r", "A", max_bytes=0),
        stream("r", "A", storage="memory", max_bytes=3001), stream("r", "A", max_bytes=4001),
        stream("r", "A", max_bytes=100, max_consumers=2), stream("r", "A", max_bytes=4000),
        stream("r", "A", "UPDATE", max_bytes=4001), stream("r", "A", "UPDATE"),
        stream("r", "A", "UPDATE", max_bytes=100, max_consumers=2),
        stream("r", "A", "UPDATE", storage="memory", max_bytes=99999),
        stream("r", "B", storage="memory", max_bytes=10001),
        api("r", "INFO"), come("u"), api("u", "INFO"), stream("u", "A", max_bytes=999999), api("u", "INFO"),
    ],
    "CFG-JS-003", "PRO-AUT-010",
)  # fmt: skip

WITHOUT: Final = script(
    "an account without JetStream beside one that has it",
    [
        come("n"), come("u"), stream("u", "A"),
        *(api("n", endpoint) for endpoint in (
            "INFO", "STREAM.CREATE.A", "STREAM.UPDATE.A", "STREAM.NAMES", "STREAM.LIST", "STREAM.INFO.A",
            "STREAM.DELETE.A", "STREAM.PURGE.A", "STREAM.MSG.GET.A", "STREAM.MSG.DELETE.A", "CONSUMER.CREATE.A",
            "CONSUMER.CREATE.A.C", "CONSUMER.DURABLE.CREATE.A.C", "CONSUMER.NAMES.A", "CONSUMER.LIST.A",
            "CONSUMER.INFO.A.C", "CONSUMER.DELETE.A.C", "STREAM.LEADER.STEPDOWN.A")),
        Say("n", b"PUB a.x _INBOX.n 1\r\n!\r\n"), api("u", "INFO"),
        come("l"), api("l", "STREAM.INFO.A"), stream("l", "A"), *publish("l", "a.x", 1), *publish("u", "a.x", 1),
        *publish("u", "a.x", 1), api("u", "STREAM.NAMES"), api("l", "STREAM.NAMES"),
    ],
    "CFG-JS-004", "PRO-ACC-001", "PRO-AUT-010",
)  # fmt: skip

_SERVER_CONFIG: Final = """jetstream { max_mem: 2000, max_file: 6000 }
accounts { A { jetstream: enabled, users: [{user: a, password: p}] }
    B { jetstream: {max_memory: 500, max_store: -1}, users: [{user: b, password: p}] } }"""

SERVER: Final = Script(
    "streams and messages within the limits of the server",
    _SERVER_CONFIG,
    BrokerOptions(
        bounds=JetStreamBounds(2000, 6000),
        security=SecurityConfig(
            accounts=(
                AccountConfig("A", users=(user("a"),), jetstream=JetStreamLimits()),
                AccountConfig("B", users=(user("b"),), jetstream=JetStreamLimits(max_memory=500)),
            )
        ),
    ),
    (
        come("a"), come("b"), api("a", "INFO"), api("b", "INFO"),
        stream("a", "A", storage="memory"), stream("a", "F"),
        stream("b", "A", storage="memory", max_bytes=400), stream("b", "F", max_bytes=3000),
        stream("a", "A2", storage="memory", max_bytes=1601), stream("a", "A3", storage="memory", max_bytes=1600),
        stream("a", "A4", storage="memory"), stream("a", "F2", max_bytes=3001), stream("a", "F3", max_bytes=3000),
        stream("a", "F4"), stream("b", "F5"), stream("a", "A3", "UPDATE", storage="memory", max_bytes=1601),
        stream("a", "A3", "UPDATE", storage="memory", max_bytes=100),
        *publish("a", "a.x", 381, 8), *publish("a", "f.x", 967, 9), *publish("b", "f.x", 967, 2),
        api("a", "INFO"), api("b", "INFO"),
    ),
    ("CFG-JS-002", "CFG-JS-003"),
)  # fmt: skip

CASES: Final = (SERVER, STREAMS, MESSAGES, CONSUMERS, SIZES, WITHOUT)

"""Exports and imports between accounts give the same output on refjs and on nats-server."""

import re

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    LatencyConfig,
    MappingConfig,
    MapTarget,
    ResponseType,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.types.units import MILLISECOND
from tests.differential.accounts.scenes import play_both
from tests.differential.layouts.pool import Servers

pytestmark = pytest.mark.peer


def _users(name: str) -> tuple[UserConfig, ...]:
    return (UserConfig(name, name),)


_STREAMS = SecurityConfig(
    accounts=(
        AccountConfig(
            "A",
            users=_users("a"),
            stream_exports=(
                StreamExport("pub.>"),
                StreamExport("private.>", ("B",)),
                StreamExport("lit"),
                StreamExport("w.*.x"),
                StreamExport("tok.*.>", account_token_position=2),
            ),
            mappings=(MappingConfig("am", (MapTarget("pub.m"),)),),
        ),
        AccountConfig(
            "B",
            users=_users("b"),
            stream_exports=(StreamExport("again.>"),),
            stream_imports=(
                StreamImport("A", "pub.>", prefix="pre"),
                StreamImport("A", "private.>"),
                StreamImport("A", "lit", to="tolit"),
                StreamImport("A", "w.*.x", to="tw.$1"),
                StreamImport("A", "tok.B.>"),
                StreamImport("A", "pub.*", to="again.*"),
            ),
            mappings=(MappingConfig("pre.pub.mapped", (MapTarget("elsewhere"),)),),
        ),
        AccountConfig(
            "C",
            users=_users("c"),
            stream_imports=(
                StreamImport("A", "pub.one.*", to="one.*"),
                StreamImport("A", "pub.two.>", to="two.>"),
                StreamImport("B", "again.>"),
            ),
        ),
    )
)
_STREAM_SCENE = [
    "b: SUB > 1",
    *[
        f"b2: SUB {subject} {sid}"
        for sid, subject in enumerate(
            ("pre.>", "pre.pub.>", "pre.pub.one", "pre.pub.*", "tw.*", "tw.k", "tolit", "*.*", "lit", "pub.>"), 1
        )
    ],
    "b3: SUB pre.pub.one q 1",
    "b: SUB *.pub.one 11",
    "c: SUB one.* 1",
    "c: SUB two.> 2",
    "c: SUB again.> 3",
    "a: PUB pub.one =1",
    "a: PUB pub.one re.ply =1",
    "a: PUB pub.one.z =1",
    "a: PUB pub.two.a =1",
    "a: PUB pub.two.a.b =1",
    "a: PUB private.x =1",
    "a: PUB lit =1",
    "a: PUB w.k.x =1",
    "a: PUB am =1",
    "a: PUB tok.B.x =1",
    "a: PUB tok.C.x =1",
    "a: PUB pub.mapped =1",
    "b: PUB pre.pub.mapped =1",
    "b: PUB pre.pub.one =1",
    "b: PUB again.one =1",
    "b: PUB tolit =1",
    "a: HPUB pub.one =K: v|body",
    "a: SUB pub.one 77",
    "a: PUB pub.one =1",
    "b: UNSUB 1",
    "a: PUB pub.one =2",
    "b2: UNSUB 2 1",
    "a: PUB pub.one =3",
    "b2: LEAVE",
    "a: PUB pub.one =4",
    "a: PUB pub.nobody.at.all _I.1 =5",
    "b: LEAVE",
    "b3: LEAVE",
    "a: SUB _I.> 2",
    "a: PUB pub.x.y _I.1 =6",
]


@pytest.mark.req("PRO-ACC-001", "PRO-ACC-002", "PRO-ACC-011", "CFG-TOP-006")
def test_exported_messages_reach_only_importing_accounts(servers: Servers) -> None:
    """Exported messages reach only the accounts that import them, under the subjects that those accounts chose."""
    ours, theirs = play_both(servers, _STREAMS, _STREAM_SCENE)
    if servers.layout.leaves:  # A nats-server hub sends a leaf node only one copy (docs/lists/differences.md).
        second_copy = re.compile(r"(?<=-> b ')H?MSG again\..*?(?=H?MSG )")
        ours, theirs = ([second_copy.sub("", note) for note in notes] for notes in (ours, theirs))

    assert ours == theirs


_SERVICES = SecurityConfig(
    accounts=(
        AccountConfig(
            "A",
            users=_users("a"),
            service_exports=(
                ServiceExport("svc.>"),
                ServiceExport("st.>", response=ResponseType.STREAM),
                ServiceExport("ch.>", response=ResponseType.CHUNKED),
                ServiceExport("rr.*.*"),
                ServiceExport("quick", response_threshold=200 * MILLISECOND),
                ServiceExport("flow", response=ResponseType.STREAM, response_threshold=400 * MILLISECOND),
                ServiceExport("mine", ("C",)),
            ),
            mappings=(MappingConfig("svc.m", (MapTarget("svc.mapped"),)),),
        ),
        AccountConfig(
            "B",
            users=_users("b"),
            service_imports=(
                ServiceImport("A", "svc.one", to="one"),
                ServiceImport("A", "svc.two.*", to="two.$1"),
                ServiceImport("A", "svc.sh", to="sh", share=True),
                ServiceImport("A", "svc.m", to="m"),
                ServiceImport("A", "st.>"),
                ServiceImport("A", "ch.>"),
                ServiceImport("A", "rr.*.*", to="rl.$2.$1"),
                ServiceImport("A", "quick"),
                ServiceImport("A", "flow"),
            ),
            service_exports=(ServiceExport("one"), ServiceExport("sh")),
            mappings=(
                MappingConfig("mone", (MapTarget("one"),)),
                MappingConfig("_I.map", (MapTarget("_I.mapped"),)),
            ),
        ),
        AccountConfig(
            "C",
            users=_users("c"),
            service_imports=(
                ServiceImport("B", "one", to="cone", share=True),
                ServiceImport("B", "sh", to="csh"),
                ServiceImport("A", "mine"),
            ),
            service_exports=(ServiceExport("cone"),),
        ),
        AccountConfig("D", users=_users("d"), service_imports=(ServiceImport("C", "cone"),)),
        AccountConfig(
            "S",
            users=_users("s"),
            service_exports=(ServiceExport("self"),),
            service_imports=(ServiceImport("S", "self"),),
        ),
    )
)
_LISTEN = ["a: SUB svc.> 1", "a: SUB rr.> 2", "b: SUB _I.> 1", "c: SUB _I.> 1", "d: SUB _I.> 1"]


@pytest.mark.req("PRO-ACC-003")
def test_service_import_delivers_the_request_and_only_the_first_response(servers: Servers) -> None:
    """A request reaches the service with the requester's details. Only the first response reaches the inbox."""
    scene = [
        *_LISTEN,
        "b: PUB one =no reply",
        "b: PUB one _I.1 =request",
        "a: PUB LAST =answer",
        "a: PUB LAST =again",
        "b: HPUB two.x _I.2 =Foo: bar|with headers",
        "a: HPUB LAST =K: v|answer",
        "b: PUB sh _I.3 =shared",
        "b: HPUB one _I.3 =Nats-Request-Info: {};A: b|forged",
        "b: PUB rl.x.y _I.4 =turned",
        "b: PUB mone _I.5 =mapped here",
        "b: PUB m _I.5 =mapped there",
        "b: PUB one _I.map =mapped back",
        "a: PUB LAST =answer",
        "b: PUB two _I.6 =no such import",
        "b: PUB st.x _I.7 =nobody there",
        "b: PUB quick _I.7 =nobody there",
        "c: PUB mine _I.1 =nobody there",
        "b: PUB mine _I.1 =not imported",
        "c: SUB > 9",
        "b: PUB one one =the reply is a request",
        "a: PUB LAST =answer",
        "s: SUB self 1",
        "s: PUB self _I.1 =to ourselves",
    ]
    ours, theirs = play_both(servers, _SERVICES, scene)
    if servers.layout.leaves:  # A nats-server hub does not return the imported copy (docs/lists/differences.md).
        ours, theirs = ([re.sub(r"HMSG self .*?(?=MSG self)", "", note) for note in notes] for notes in (ours, theirs))

    assert ours == theirs


@pytest.mark.req("PRO-ACC-003")
def test_streamed_responses_are_delivered_until_an_empty_one(servers: Servers) -> None:
    """Responses are delivered until an empty one arrives. A reply to a response is also routed back."""
    scene = [
        "b: SUB _I.> 1",
        "a: SUB st.> 1",
        "a: SUB ch.> 2",
        "b: PUB st.x _I.1 =request",
        "a: PUB LAST =1",
        "a: HPUB LAST =Status: 1|",
        "a: PUB LAST =2",
        "a: PUB LAST =",
        "a: PUB LAST =3",
        "b: PUB ch.x _I.2 =request",
        "a: PUB LAST =1",
        "a: PUB LAST =",
        "a: PUB LAST =3",
        "b: PUB st.x _I.3 =request",
        "a: SUB _A.> 3",
        "a: PUB LAST _A.x =answer me",
        "b: PUB LAST =back",
        "b: PUB LAST =again",
    ]
    ours, theirs = play_both(servers, _SERVICES, scene)

    assert ours == theirs


@pytest.mark.req("PRO-ACC-003")
@pytest.mark.layouts("standalone")  # Its margins of 100 ms need virtual time on a busy machine.
def test_response_after_the_response_threshold_is_dropped(servers: Servers) -> None:
    """A response after the threshold is dropped. Each message of a streamed response restarts the threshold."""
    scene = [
        "b: SUB _I.> 1",
        "a: SUB quick 1",
        "a: SUB flow 2",
        "b: PUB quick _I.1 =request",
        "wait 0.3",
        "a: PUB LAST =late",
        "b: PUB flow _I.2 =request",
        "wait 0.25",
        "a: PUB LAST =1",
        "wait 0.25",
        "a: PUB LAST =2",
        "wait 0.5",
        "a: PUB LAST =late",
    ]
    ours, theirs = play_both(servers, _SERVICES, scene)

    assert ours == theirs


@pytest.mark.req("PRO-ACC-003", "PRO-ACC-012")
def test_request_and_response_pass_through_chained_service_imports(servers: Servers) -> None:
    """A request passes through a chain of service imports, and the response returns the same way."""
    scene = [
        *_LISTEN,
        "c: PUB cone _I.1 =two hops",
        "a: PUB LAST =answer",
        "c: PUB csh _I.1 =the second shares",
        "d: PUB cone _I.1 =three hops",
        "a: PUB LAST =answer",
        "b: SUB one 5",
        "c: PUB cone _I.2 =seen on the way",
        "a: PUB LAST _A.1 =answer me",
        "c: PUB LAST =back",
        "a: UNSUB 1",
        "b: UNSUB 5",
        "d: PUB cone _I.3 =nobody there",
    ]
    ours, theirs = play_both(servers, _SERVICES, scene)
    if servers.layout.leaves:  # nats-server adds details that account D does not share (docs/lists/differences.md).
        details = re.compile(r'"(start|host|id|user|name|ver)":[^,]*,|,"kind":"Leafnode"')
        ours, theirs = (
            [details.sub("", note) if "three hops" in note else note for note in notes] for notes in (ours, theirs)
        )

    assert ours == theirs


_SYSTEM = SecurityConfig(
    accounts=(
        AccountConfig(
            "SYS",
            users=_users("s"),
            service_exports=(
                ServiceExport("$SYS.REQ.SERVER.>", response=ResponseType.STREAM),
                ServiceExport("$SYS.REQ.ACCOUNT.*.CONNZ"),
            ),
            stream_exports=(StreamExport("$SYS.ACCOUNT.>"),),
        ),
        AccountConfig(
            "B",
            users=_users("b"),
            service_imports=(
                ServiceImport("SYS", "$SYS.REQ.SERVER.PING"),
                ServiceImport("SYS", "$SYS.REQ.ACCOUNT.*.CONNZ", to="conns.*"),
            ),
            stream_imports=(StreamImport("SYS", "$SYS.ACCOUNT.*.CONNECT", to="joined.$1"),),
        ),
        AccountConfig("C", users=_users("c")),
    ),
    system_account="SYS",
)


@pytest.mark.req("PRO-ACC-003", "PRO-ACC-007")
def test_system_account_imports_carry_system_requests_and_events(servers: Servers) -> None:
    """An account that imports from the system account can send system requests and receives system events."""
    scene = [
        "s: SUB $SYS.REQ.> 1",
        "b: SUB _I.> 1",
        "b: SUB joined.* 2",
        "b: PUB $SYS.REQ.SERVER.PING _I.1 =",
        "b: PUB conns.B _I.2 =",
        "c: SUB x 1",
    ]
    ours, theirs = play_both(servers, _SYSTEM, scene, pause=0.05, shown=_without_pages)

    assert ours == theirs


def _without_pages(notes: list[str]) -> list[str]:
    """Return the notes without the bodies of monitoring responses and nats-server's occasional internal requests."""
    return [
        note if "s 'HMSG" in note else note[: note.find("{")] for note in notes if ".CONNS 1 $SYS._INBOX_." not in note
    ]


_LATENCY = SecurityConfig(
    accounts=(
        AccountConfig(
            "A",
            users=_users("a"),
            service_exports=(
                ServiceExport("all", latency=LatencyConfig("metric"), response_threshold=200 * MILLISECOND),
                ServiceExport("asked", latency=LatencyConfig("metric", 0)),
                ServiceExport("shared", latency=LatencyConfig("metric")),
            ),
        ),
        AccountConfig(
            "B",
            users=_users("b"),
            service_imports=(
                ServiceImport("A", "all"),
                ServiceImport("A", "asked"),
                ServiceImport("A", "shared", share=True),
            ),
        ),
    )
)
_TRACES = (
    *("X-B3-Sampled: 0", "x-b3-sampled: 1", "X-B3-TraceId: abc", "X-B3-TraceId: abc;X-B3-Sampled: 0", "b3: 0"),
    *("b3: d", "b3: abc-def-0", "b3: abc-def", "Uber-Trace-Id: a:b:c:1", "Uber-Trace-Id: a:b:c:2", "Uber-Trace-Id: x"),
    *("traceparent: 00-a-b-03", "traceparent: 00-a-b-00", "X-B3-TraceId: a;Other: c;X-B3-SpanId: 4", "Other: 1"),
)


@pytest.mark.req("EVT-SYS-008")
# For leaf nodes, see docs/lists/differences.md.
@pytest.mark.layouts("standalone", "cluster", "operator", "callout")
def test_latency_metric_reports_the_latency_or_the_failure(servers: Servers) -> None:
    """A metric reports the latency of a service, or the reason why it could not be measured."""
    scene = [
        "a: SUB metric 1",
        "b: SUB _I.> 1",
        "b: PUB all _I.1 =nobody there",
        "b: PUB all =nobody there",
        "a: SUB all 2",
        "a: SUB asked 3",
        "a: SUB shared 4",
        "b: PUB all _I.1 =request",
        "a: PUB LAST =answer",
        "b: PUB all =no reply",
        "b: PUB all _I.1 =too late",
        "wait 0.3",
        "b: PUB shared _I.1 =request",
        "a: PUB LAST =answer",
        *[line for trace in _TRACES for line in (f"b: HPUB asked _I.1 ={trace}|x", "a: PUB LAST =answer")],
        "b: PUB shared _I.1 =gone",
        "b: LEAVE",
        "wait 0.1",
    ]
    ours, theirs = play_both(servers, _LATENCY, scene, pause=0.02)

    assert ours == theirs


_JETSTREAM = SecurityConfig(
    accounts=(
        AccountConfig(
            "A",
            users=_users("a"),
            jetstream=JetStreamLimits(),
            service_exports=(
                ServiceExport("$JS.API.>", response=ResponseType.STREAM),
                ServiceExport("orders.>"),
                ServiceExport("$JS.ACK.>"),
            ),
            stream_exports=(StreamExport("deliver.>"), StreamExport("copy.>")),
        ),
        AccountConfig(
            "B",
            users=_users("b"),
            service_imports=(
                ServiceImport("A", "$JS.API.>", to="JS.A.API.>"),
                ServiceImport("A", "orders.>"),
                ServiceImport("A", "$JS.ACK.>"),
            ),
            stream_imports=(StreamImport("A", "deliver.>", prefix="from.A"),),
        ),
        AccountConfig(
            "C", users=_users("c"), jetstream=JetStreamLimits(), stream_imports=(StreamImport("A", "copy.>"),)
        ),
    )
)


@pytest.mark.req("PRO-ACC-004")
def test_exported_jetstream_api_serves_clients_of_another_account(servers: Servers) -> None:
    """A client can publish to, read and acknowledge the streams of another account through its exports."""
    consumer = '"stream_name":"S","config":{"ack_policy":"explicit"'
    scene = [
        "b: SUB _I.> 1",
        'b: PUB JS.A.API.STREAM.CREATE.S _I.1 ={"name":"S","subjects":["orders.>"]}',
        "b: PUB orders.x _I.2 =stored",
        "b: HPUB orders.x _I.2 =Nats-Msg-Id: 1|stored",
        'b: PUB JS.A.API.STREAM.MSG.GET.S _I.3 ={"seq":1}',
        'b: PUB JS.A.API.STREAM.MSG.GET.S _I.3 ={"seq":2}',
        f'b: PUB JS.A.API.CONSUMER.CREATE.S.D _I.4 ={{{consumer},"durable_name":"D","name":"D"}}}}',
        'b: PUB JS.A.API.CONSUMER.MSG.NEXT.S.D _I.5 ={"batch":2,"expires":100000000000}',
        "b: PUB LAST _I.6 =+ACK",
        "b: SUB from.A.deliver.x 2",
        f'b: PUB JS.A.API.CONSUMER.CREATE.S.P _I.7 ={{{consumer},"name":"P","deliver_subject":"deliver.x"}}}}',
        "b: PUB LAST _I.8 =+ACK",
        "b: PUB JS.A.API.STREAM.NAMES _I.9 =",
        "b: PUB JS.A.API.NONSENSE _I.9 =",
        "c: SUB _I.> 1",
        'c: PUB $JS.API.STREAM.CREATE.C _I.1 ={"name":"C","subjects":["copy.>"]}',
        "a: PUB copy.x =copied",
        "c: PUB copy.y _I.2 =own",
    ]
    ours, theirs = play_both(
        servers, _JETSTREAM, scene, shown=lambda notes: [_without_ack_times(note) for note in notes]
    )

    assert ours == theirs


_BORROWED = SecurityConfig(
    accounts=(
        AccountConfig(
            "A", users=_users("a"), jetstream=JetStreamLimits(), service_exports=(ServiceExport("$JS.API.>"),)
        ),
        AccountConfig("B", users=_users("b"), service_imports=(ServiceImport("A", "$JS.API.>"),)),
        AccountConfig("C", users=_users("c"), service_imports=(ServiceImport("A", "$JS.API.STREAM.NAMES"),)),
        AccountConfig("E", users=_users("e"), service_imports=(ServiceImport("A", "$JS.API.INFO"),)),
        AccountConfig(
            "D",
            users=_users("d"),
            jetstream=JetStreamLimits(),
            service_imports=(ServiceImport("A", "$JS.API.>"),),
        ),
    )
)


@pytest.mark.req("PRO-ACC-004", "STR-API-012")
def test_imported_jetstream_api_responds_with_or_without_local_jetstream(servers: Servers) -> None:
    """An account without JetStream gets responses only from an imported JetStream API. With its own, both respond."""
    scene = [
        *[f"{who}: SUB _I.{who}.> 1" for who in "abcde"],
        'a: PUB $JS.API.STREAM.CREATE.S _I.a.1 ={"name":"S","subjects":["x"]}',
        *[f"{who}: PUB $JS.API.STREAM.NAMES _I.{who}.1 =" for who in "bcd"],
        "c: PUB $JS.API.INFO _I.c.1 =",
        "e: PUB $JS.API.INFO _I.e.1 =",
        "e: PUB $JS.API.STREAM.NAMES _I.e.1 =",
        "b: PUB $JS.API.CONSUMER.NAMES.S _I.b.1 =",
    ]
    ours, theirs = play_both(servers, _BORROWED, scene, pause=0.02)

    assert ours == theirs


def _without_ack_times(note: str) -> str:
    return ".".join(part for part in note.split(".") if not (part.isdigit() and len(part) > 18))

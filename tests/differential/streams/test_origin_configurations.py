"""refjs rejects or normalizes any mirror and source configuration as nats-server does."""

import json
from collections.abc import Iterator
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.core.api_json.config_json import stream_config_json
from refjs.core.api_json.stream_config_request import decode_stream_config
from refjs.core.errors.table import ApiError
from refjs.core.stream import config as rules
from refjs.core.stream.origin_rules import check_filters
from refjs.core.types.config import StreamConfig
from refjs.testing.peer import RealServer
from tests.released_server import followed
from tests.support.requester import Json, Requester, error_of
from tests.support.served_in_thread import ServedInThread

pytestmark = pytest.mark.peer

Fields = dict[str, Json]
FEW: Final = settings(max_examples=150)
STILL_REMOVING: Final = "error creating store for stream"


def origin(*transforms: tuple[str, str], **more: Json) -> Fields:
    """Return the configuration of a mirror or source, whose origin is O by default."""
    pairs: list[Json] = [{"src": source, "dest": destination} for source, destination in transforms]
    return {"name": "O", **({"subject_transforms": pairs} if pairs else {}), **more}


ORIGINS: Final[list[Fields]] = [
    origin(),
    {},
    origin(name="a.b"),
    origin(name="Z"),
    origin(name="Z", filter_subject="a.b"),
    origin(name="NIX"),
    origin(name="OM"),
    origin(opt_start_seq=1, opt_start_time="2020-01-01T00:00:00Z"),
    origin(filter_subject="a..b"),
    origin(filter_subject="a b"),
    origin(("o a", "b")),
    origin(consumer={"name": "c", "deliver_subject": "d x"}),
    origin(filter_subject="o.a"),
    origin(("o.a", "b"), filter_subject="o.a"),
    origin(("o..a", "b")),
    origin(("o.a", "b..c")),
    origin(("o.a", "b.$1")),
    origin(("o.*", "b.$1"), ("o.a", "c")),
    origin(("", "b.>")),
    origin(consumer={}),
    origin(consumer={"name": "c"}),
    origin(consumer={"name": "c.d", "deliver_subject": "d.x"}),
    origin(consumer={"name": "c", "deliver_subject": "d.*"}),
    origin(consumer={"name": "c", "deliver_subject": "d.x"}),
    origin(consumer={"name": "c", "deliver_subject": "d.x"}, opt_start_seq=3),
    origin(consumer={"name": "c", "deliver_subject": "d.x"}, filter_subject="o.a"),
    origin(("o.*", "b.$1"), consumer={"name": "c", "deliver_subject": "d.x"}),
    origin(consumer={}, filter_subject="a..b"),
    origin(external={"api": "", "deliver": ""}),
    origin(external={"api": "$JS.API", "deliver": ""}),
    origin(external={"api": "$JS.*.API", "deliver": ""}),
    origin(external={"api": "X", "deliver": "d.*"}),
    origin(external={"api": "X", "deliver": "d"}),
    origin(external={"api": "a..b", "deliver": "d.*"}, name="a.b"),
    origin(name="Z", external={"api": "X", "deliver": ""}),
]
OTHER_FIELDS: Final[dict[str, Json]] = {
    "subjects": ["z"],
    "first_seq": 3,
    "allow_atomic": True,
    "allow_batched": True,
    "allow_msg_counter": True,
    "allow_msg_schedules": True,
    "subject_delete_marker_ttl": 10**9,
    "max_msg_size": 7,
    "mirror_direct": True,
    "pedantic": True,
    "duplicate_window": 10**9,
    "max_age": 10**9,
    "republish": {"src": "a.*", "dest": "r.$2"},
}
KNOWN: Final[dict[str, Fields]] = {
    "O": {"subjects": ["o.>"], "max_msg_size": 1_000, "allow_direct": True},
    "OM": {"mirror": {"name": "O"}},
}
CONFIGURATIONS: Final = st.fixed_dictionaries(
    {},
    optional={
        "mirror": st.sampled_from(ORIGINS),
        "sources": st.lists(st.sampled_from(ORIGINS), min_size=1, max_size=2),
        **{name: st.just(value) for name, value in OTHER_FIELDS.items()},
    },
)


@pytest.fixture(scope="module")
def server() -> Iterator[Requester]:
    """A connection to a nats-server that has the known streams."""
    with RealServer() as process, Requester((process.host, process.port)) as requester:
        for name, fields in KNOWN.items():
            assert error_of(requester.ask(f"STREAM.CREATE.{name}", {"name": name, **fields})) is None
        yield requester


def ours(name: str, fields: Fields, others: dict[str, StreamConfig]) -> StreamConfig | ApiError:
    """Return the result of refjs for a new stream, given the existing streams ``others``."""
    request = decode_stream_config(json.dumps({"name": name, **fields}).encode(), followed())
    if isinstance(request, ApiError):
        return request
    refused = rules.check_allowed_on_create(request.config)
    filled = refused or rules.with_defaults(request.config, followed(), pedantic=request.pedantic, others=others)
    return filled if isinstance(filled, ApiError) else check_filters(filled) or filled


def judge(server: Requester, name: str, fields: Fields, others: dict[str, StreamConfig]) -> bool:
    """Compare the two outcomes of creating a stream, and return whether it was created."""
    config = ours(name, fields, others)
    answer = server.ask(f"STREAM.CREATE.{name}", {"name": name, **fields})
    while STILL_REMOVING in str(answer):
        answer = server.ask(f"STREAM.CREATE.{name}", {"name": name, **fields})
    if isinstance(config, ApiError):
        assert error_of(answer) == (config.status, config.code, config.text)
        return False
    assert answer.get("config", answer) == json.loads(stream_config_json(config, followed()))
    others[name] = config
    return True


@pytest.mark.req(
    "STR-MIR-001", "STR-MIR-002", "STR-MIR-003", "STR-MIR-013", "STR-SRC-001", "STR-SRC-002", "STR-SRC-009",
    "STR-CFG-020", "STR-CFG-025", "ERR-10021", "ERR-10024", "ERR-10030", "ERR-10031", "ERR-10034", "ERR-10046",
    "ERR-10049", "ERR-10140", "ERR-10141", "ERR-10142", "ERR-10143", "ERR-10144", "ERR-10145", "ERR-10146",
    "ERR-10147", "ERR-10150", "ERR-10151", "ERR-10152", "ERR-10154", "ERR-10173", "ERR-10186", "ERR-10187",
    "ERR-10198", "ERR-10209", "ERR-10213", "ERR-10215", "ERR-10216",
)  # fmt: skip
@pytest.mark.parametrize("kind", ["mirror", "sources"])
def test_each_mirror_and_source_config_matches_nats_server(server: Requester, kind: str) -> None:
    """Each mirror or source, alone and with each other field, has the same outcome on both servers."""
    for drawn in ORIGINS:
        for name, value in [("", None), *OTHER_FIELDS.items()]:
            fields: Fields = {kind: drawn if kind == "mirror" else [drawn], **({name: value} if name else {})}
            _judge_beside_known(server, fields)


@pytest.mark.req("STR-MIR-002", "STR-SRC-002")
@FEW
@given(CONFIGURATIONS)
def test_random_mirror_and_source_configs_match_nats_server(server: Requester, fields: Fields) -> None:
    """If several rules are broken, both servers report the same one."""
    _judge_beside_known(server, fields)


def _judge_beside_known(server: Requester, fields: Fields) -> None:
    others: dict[str, StreamConfig] = {}
    for name, known in KNOWN.items():
        config = ours(name, known, others)
        assert isinstance(config, StreamConfig)
        others[name] = config
    if judge(server, "Z", fields, others):
        server.ask("STREAM.DELETE.Z")


@st.composite
def webs(draw: st.DrawFn) -> list[tuple[str, Fields]]:
    """Draw up to four streams that copy from one another."""
    names = ["A", "B", "C", "D"][: draw(st.integers(2, 4))]
    drawn: list[tuple[str, Fields]] = []
    for name in names:
        others = draw(st.lists(st.sampled_from(names), max_size=2))
        filters = st.sampled_from(["", "", "a", "b"])
        sources: list[Json] = [{"name": other, "filter_subject": draw(filters)} for other in others]
        if len(sources) == 1 and draw(st.booleans()):
            drawn.append((name, {"mirror": sources[0]}))
        else:
            subjects: list[Json] = [name.lower()] if draw(st.booleans()) or not sources else []
            drawn.append((name, {"subjects": subjects, "sources": sources}))
    return drawn


@pytest.mark.req("STR-MIR-003", "STR-SRC-009")
@FEW
@given(webs())
def test_source_cycles_are_detected_like_nats_server(server: Requester, streams: list[tuple[str, Fields]]) -> None:
    """Both servers detect a cycle in the same configurations."""
    others: dict[str, StreamConfig] = {}
    made = [name for name, fields in streams if judge(server, name, fields, others)]
    for name in made:
        server.ask(f"STREAM.DELETE.{name}")


@pytest.mark.req("STR-SRC-002", "STR-MIR-006")
def test_source_with_an_invalid_filter_subject_is_rejected(server: Requester) -> None:
    """Both servers refuse it in a new stream. In an update, only refjs and releases since 2.15.4 refuse it."""
    unfit: Fields = {"sources": [{"name": "O", "filter_subject": "a..b"}]}
    mirror: Fields = {"name": "F", "mirror": {"name": "O", "filter_subject": "o.a"}}
    said: list[object] = []
    with ServedInThread() as process, Requester(("127.0.0.1", process.port)) as other:
        for name, fields in KNOWN.items():
            other.ask(f"STREAM.CREATE.{name}", {"name": name, **fields})
        for each in (other, server):
            refused = [
                error_of(each.ask(f"STREAM.CREATE.{name}", {"name": name, "subjects": [subject], **unfit}))
                for name, subject in (("O", "o.>"), ("Z", "o.a"), ("Z", "z"))
            ]
            said.append([refused, each.ask("STREAM.CREATE.F", mirror)["mirror"]])
            each.ask("STREAM.CREATE.Z", {"name": "Z"})
        updated = [error_of(each.ask("STREAM.UPDATE.Z", {"name": "Z", **unfit})) for each in (other, server)]
        for name in ("F", "Z"):
            server.ask(f"STREAM.DELETE.{name}")
    assert said[0] == said[1]
    if followed().checks_source_filter_early:
        assert updated == [(400, 10145, "source transform source: invalid subject a..b")] * 2
    else:
        assert updated == [(500, 10049, "subject filter 'a..b' for the source: invalid subject"), None]

"""Subject transforms give the same errors and the same output subjects on refjs and nats-server.

nats-server is tested through a stream's transform, whose result is visible in the stored messages.
"""

import json
import re
from collections.abc import Iterator

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from refjs.core.subject.transform import Transform, parse_transform
from refjs.core.types.rng import Rng
from refjs.testing.peer import RealServer
from tests.support.requester import Json, Requester

pytestmark = pytest.mark.peer

_SUBJECTS = ("a.b", "a.foo-bar", "a.abcdefghij", "a.--", "a.-x-y-", "a.\u00e9\u20ac", "a.x.y", "a.b-c.d.e-f")
_SOURCES = ("a.*", "a.>", "a.*.*", "a.*.>", "*.*", ">", "a.b", "a..b", "*")
_NAMES = ("wildcard", "Wildcard", "partition", "split", "splitFromLeft", "splitfromright", "SliceFromLeft", "left")
_NAMES_MORE = ("slicefromright", "right", "Right", "LEFT", "foo", "", "Partition")
_ARGUMENTS = ("1", "2", "3", "0", "-1", " 1", "1 ", "", "x", "-", "-5", "10", "2147483648", "99999999999999999999")

_calls = st.builds(
    lambda name, arguments, before, after: "{{" + before + name + "(" + ",".join(arguments) + ")" + after + "}}",
    st.sampled_from(_NAMES + _NAMES_MORE),
    st.lists(st.sampled_from(_ARGUMENTS), max_size=3),
    st.sampled_from(("", "", " ", "{")),
    st.sampled_from(("", "", "\t", "x", ")}}{{left(1,1)")),
)
_destination_tokens = st.one_of(
    _calls,
    _calls,
    st.sampled_from(("b", "$1", "$2", "$0", "$x", "$+1", "*", ">", "", "x y", "{{}}", "{{", "b", "$1", ">")),
)
_destinations = st.lists(_destination_tokens, min_size=1, max_size=3).map(".".join)


@pytest.fixture(scope="module")
def requester() -> Iterator[Requester]:
    with RealServer() as server, Requester((server.host, server.port)) as requester:
        yield requester


@pytest.mark.req("STR-TRF-002", "STR-TRF-003", "STR-TRF-004", "STR-TRF-005", "STR-TRF-006")
@settings(max_examples=300, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(source=st.sampled_from(_SOURCES), destination=_destinations.filter(bool))
def test_random_subject_transforms_match_nats_server(requester: Requester, source: str, destination: str) -> None:
    """Both servers reject a transform with the same message, or produce the same subjects."""
    ours = parse_transform(source.encode(), destination.encode())
    pair: Json = {"src": source, "dest": destination}
    body: Json = {"name": "S", "subjects": ["a.>"], "storage": "memory", "subject_transform": pair}
    created = requester.ask("STREAM.CREATE.S", body)
    if isinstance(ours, Transform):
        assert "error" not in created, created
        try:
            assert [_stored(requester, subject) for subject in _SUBJECTS] == [_made(ours, s) for s in _SUBJECTS]
        finally:
            requester.ask("STREAM.DELETE.S")
    else:
        error = created["error"]
        assert isinstance(error, dict)
        texts = ("stream transform: " + ours, f"stream transform source: invalid subject {source}")
        assert error["description"] in texts


def _made(transform: Transform, subject: str) -> str:
    made = transform.apply(subject.encode(), Rng(0))
    text = subject if made is None else made.decode("utf-8", "surrogateescape")
    return re.sub("[\udc80-\udcff]", "\ufffd", text)  # JSON replaces each byte that is not valid UTF-8.


def _stored(requester: Requester, subject: str) -> object:
    ack = json.loads(requester.request(subject))
    message = requester.ask("STREAM.MSG.GET.S", {"seq": ack["seq"]})["message"]
    assert isinstance(message, dict)
    return message["subject"]

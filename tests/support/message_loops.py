"""Valid set-ups in which a message circulates inside the server.

A republished message gains headers on each pass, so such a loop ends when the headers reach 64 KiB. The other loops
never end.

Each set-up is a list of JetStream API requests. A message on ``s.a`` then starts the loop, and the last sequence of the
stream ``S`` shows that the loop is running.
"""

from typing import Final, NamedTuple

from tests.support.requester import Json


class Loop(NamedTuple):
    """The API requests of a set-up."""

    requests: list[tuple[str, dict[str, Json]]]
    pulled: tuple[str, ...] = ()
    """The consumers of ``S`` that get an endless pull request whose reply subject is ``s.a``."""


def _create(name: str, **fields: Json) -> tuple[str, dict[str, Json]]:
    return f"STREAM.CREATE.{name}", {"name": name, "max_msgs": 5000, **fields}


def _update(name: str, **fields: Json) -> tuple[str, dict[str, Json]]:
    return f"STREAM.UPDATE.{name}", _create(name, **fields)[1]


def _consume(name: str) -> tuple[str, dict[str, Json]]:
    return f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": {"durable_name": name, "ack_policy": "none"}}


ENDLESS_PULL: Final = b'{"batch":1000000000}'
_S: Final = _create("S", subjects=["s.a"])
_C: Final = _create("C", sources=[{"name": "S", "filter_subject": "s.a"}])

LOOPS: Final = {
    "sources": Loop([_S, _C, _update("S", subjects=["s.a"], sources=[{"name": "C", "filter_subject": "s.a"}])]),
    "mirror": Loop([_S, _create("C", mirror={"name": "S"}, republish={"src": "s.a", "dest": "s.a"})]),
    "republish": Loop(
        [
            _create("S", subjects=["s.a"], republish={"src": "s.a", "dest": "c.a"}),
            _create("C", subjects=["c.a"], republish={"src": "c.a", "dest": "s.a"}),
        ]
    ),
    "pull": Loop([_S, _consume("P")], ("P",)),
    "doubling": Loop([_S, _consume("P"), _consume("Q")], ("P", "Q")),
}

"""A pull consumer that omits the pass after a delivery sends the same bytes as one that makes that pass."""

import json
from random import Random
from typing import Final
from unittest.mock import patch

import pytest

from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.support.core_build import COMPILED
from tests.support.cluster_net import cluster

_SETTINGS: Final = (
    {"filter_subject": "s.a"},
    {"max_ack_pending": 2},
    {"max_deliver": 2},
    {"replay_policy": "original"},
    {"inactive_threshold": 20 * SECOND},
)
_GROUPS: Final = [{"priority_policy": each, "priority_groups": ["g"]} for each in ("overflow", "pinned_client")]
_REQUESTS: Final = (
    {},
    {"no_wait": True},
    {"no_wait": True, "expires": SECOND},
    {"max_bytes": 200},
    {"expires": 2 * SECOND, "idle_heartbeat": 600 * MILLISECOND},
)


def _play(seed: int) -> list[object]:
    """Return what a client receives after each of its random steps. Many arrive while a delivery is uncommitted."""
    rng, net = Random(seed), cluster()
    retention = rng.choice(["limits", "interest", "workqueue"])
    stream = {"name": "S", "subjects": ["s.*"], "retention": retention, "max_msgs": 6, "num_replicas": 3}
    client = net.connect(net.connect("n1").api("STREAM.CREATE.S", stream)["cluster"]["leader"])
    config = {"durable_name": "C", "ack_policy": "explicit", "ack_wait": SECOND, **rng.choice([{}, {}, *_GROUPS])}
    for setting in rng.sample(_SETTINGS, 2):
        config |= setting
    assert "error" not in client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    client.sub("in.*")
    heard: list[object] = []
    for number in range(40):
        request = {"batch": rng.choice([1, 1, 3]), **rng.choice(_REQUESTS)}
        request |= {"group": "g"} if "priority_groups" in config else {}
        steps = [wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps(request).encode(), b"in.%d" % number)] * 2
        steps += [wire.pub(subject, b"x") for subject in (b"s.a", b"s.a", b"s.b")]
        replies = [each.reply for each in client.messages if each.reply][-3:]
        steps += [wire.pub(reply, rng.choice([b"", b"", b"-NAK", b"+TERM"])) for reply in replies]
        client.send(b"".join(rng.sample(steps, rng.choice([1, 1, 3]))))
        net.run(rng.choice([0, 0, 1, 2, 300, 1100]) * MILLISECOND)
        heard.append(len(client.messages))
    heard += [(each.subject, each.reply, each.body) for each in client.messages]
    return [*heard, client.api("CONSUMER.INFO.S.C")]


@pytest.mark.skipif(COMPILED, reason="a compiled method cannot be replaced")
@pytest.mark.req("CON-DLV-010", "CON-PUL-007")
def test_omitted_pass_does_not_change_what_a_client_receives() -> None:
    """Random consumers, requests, acks and delays give the same bytes at the same steps, with and without the pass."""
    for seed in range(20):
        heard = _play(seed)
        with patch.object(ConsumerHost, "_has_nothing_left_to_pull", return_value=False) as asked:
            assert heard == _play(seed), seed
        assert asked.called, seed

"""Events in the route traffic of real servers."""

import struct
from functools import partial
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sim import faults as f
from sim.deployments.real.route_cues import VISIBLE_CUES, RouteCues
from sim.histories.records import Mark, Marked
from sim.plans.actions import AddStream, Publish, Scale
from sim.plans.plan import Plan
from sim.real.runner import run_real
from sim.scenarios.registry import SCENARIOS
from sim.world.cues import Cue, Cues
from tests.sim.real.refjs_command import REFJS


def encode_message(subject: bytes, body: bytes) -> bytes:
    return b"RMSG %b %d\r\n%b\r\n" % (subject, len(body), body)


def encode_append(term: int, commit: int, *kinds: int) -> bytes:
    entries = b"".join(struct.pack("<IB2s", 3, kind, b"\r\n") for kind in kinds)
    return struct.pack("<8xQQ16xH", term, commit, len(kinds)) + entries


def read_cues(chunks: list[bytes]) -> list[Cue]:
    cues, heard = Cues(), list[Cue]()
    for cue in Cue:
        cues.add_listener(cue, partial(lambda cue, _server: heard.append(cue), cue))
    tap = RouteCues(cues).create_route_reader()
    for chunk in chunks:
        tap("n1", chunk)
    return heard


TRAFFIC = [
    (b"$NRG.V.g $NRG.R.x", bytes(32), [Cue.CAMPAIGNS]),
    (b"$NRG.R.x", bytes(17), []),
    (b"$SYS $NRG.R.x", bytes(16) + b"\x01", [Cue.VOTES]),
    (b"$NRG.AE.g $NRG.R.y", encode_append(2, 5), [Cue.WINS]),
    (b"$NRG.AE.g $NRG.R.y", encode_append(2, 5, 0), []),
    (b"$NRG.AE.g $NRG.R.y", encode_append(2, 6, 0, 4, 5), [Cue.COMMITS, Cue.CHANGES_MEMBERS, Cue.HANDS_OVER]),
    (b"$NRG.R.y", bytes(24) + b"\x01", []),
    (b"$NRG.R.y $NRG.CR.z", bytes(25), [Cue.REJECTS_ENTRIES]),
    (b"$NRG.CR.z", encode_append(2, 6, 6), [Cue.SENDS_A_SNAPSHOT]),
    (b"$JSC.SYNC.a $JSC.R.b", b"{}", [Cue.INSTALLS_A_SNAPSHOT]),
    (b"$G orders.new", encode_message(b"$NRG.V.g", b""), []),
    (b"$G _INBOX.p1.2", b'{"stream":"S","seq":1}', [Cue.COMMITS]),
]


@pytest.mark.parametrize("size", [1, 7, 10_000])
def test_nats_route_traffic_gives_the_same_events_in_chunks_of_any_size(size: int) -> None:
    """A refused vote, a repeated heartbeat and a payload that looks like a vote request are no events."""
    data = b"INFO {}\r\nPING\r\n" + b"".join(encode_message(subject, body) for subject, body, _ in TRAFFIC)
    heard = read_cues([data[at : at + size] for at in range(0, len(data), size)])
    assert heard == [cue for _, _, cues in TRAFFIC for cue in cues]


@given(st.lists(st.tuples(st.sampled_from([b"", *(each[0] for each in TRAFFIC)]), st.binary(max_size=80))), st.binary())
def test_malformed_route_messages_do_not_hide_a_later_event(messages: list[tuple[bytes, bytes]], rest: bytes) -> None:
    """The reader accepts any payload and any trailing bytes."""
    chunks = [encode_message(*each) for each in messages]
    assert read_cues([*chunks, encode_message(b"$NRG.V.g", b""), rest])[len(read_cues(chunks))] is Cue.CAMPAIGNS


@pytest.mark.slow
@pytest.mark.parametrize("server", ["refjs", pytest.param("nats-server", marks=pytest.mark.peer)])
def test_real_routes_show_every_visible_event(server: str, request: pytest.FixtureRequest, tmp_path: Path) -> None:
    """A scale-up, a restart and a step-down trigger an ambush for each event."""
    start = REFJS if server == "refjs" else f"{request.getfixturevalue('nats_server_binary')} -c {{config}}"
    ambushes = [f.Ambush(0, 40_000, cue, f.Blow.PARTITION, down_ms=1) for cue in VISIBLE_CUES]
    large = Publish(0, "p2", 400, 0, padding=60_000)  # refjs sends a snapshot only after it has compacted its log.
    clients = AddStream(0, replicas=1), Publish(0, "p1", 300, 100), large, Scale(15_000, 3), Scale(35_000, 2)
    plan = Plan(40_000, 45_000, (*ambushes, f.StepDown(22_000, 1), f.Kill(25_000, 2_000)), clients)

    real = run_real(SCENARIOS["fuzz"], 1, plan, start=start, keep=tmp_path)

    assert [note for note in real.notes if "ambush" in note] == []
    assert sum(mark.mark is Mark.CUT for mark in real.run.history.of(Marked)) == len(ambushes)

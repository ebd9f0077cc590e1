"""The timeline of an application names its connections, and shows when its keys expired."""

from pathlib import Path

from msgspec.structs import replace

from sim.app.timeline import timeline
from sim.histories.history import History, load
from sim.histories.records import AppRan
from sim.plans.plan import Plan
from sim.scenarios.custom import load_scenario
from sim.scenarios.scenario import Run, run
from tests.sim.app.applications import application

LEASE = """
ann, bob = [(await nats.connect(servers, name=name)).jetstream() for name in ("ann", "bob")]
first = await ann.create_key_value(bucket="locks", ttl=1)
second = await bob.key_value("locks")
await first.put("deleted", b"1")
await first.delete("deleted")
revision = await first.create("printer", b"ann")
await asyncio.sleep(0.7)
await first.update("printer", b"ann", revision)
await asyncio.sleep(1.5)
await second.create("printer", b"bob")
assert False, "two workers hold the lock"
"""


def lose_lease(folder: Path) -> Run:
    """Run an application whose lease is renewed once, and then expires."""
    return run(load_scenario(application(folder, LEASE)), 1, Plan(12_000, 13_000))


def test_timeline_shows_who_held_a_key_and_when_it_expired(tmp_path: Path) -> None:
    """The failure does not name the key. A renewed or deleted value does not expire."""
    failed = lose_lease(tmp_path)
    brief, whole = (timeline(failed.plan, failed.history, is_whole=each) for each in (False, True))
    times = {line.partition(" s  ")[2]: float(line.split()[0]) for line in whole}
    expiry = "the key $KV.locks.printer expires (message 4, TTL 1s)"

    assert [each for each in times if "expires" in each] == [expiry]
    assert round(times[expiry] - times['ann publishes "ann" on $KV.locks.printer: stored as message 4'], 3) == 1
    assert {each.split()[0] for each in times} == {"ann", "bob", "the", "FAILED"}
    assert brief[-3].endswith(expiry)
    assert brief[-2].endswith('bob publishes "bob" on $KV.locks.printer: stored as message 5')


def test_names_and_expiries_are_saved_outside_the_fingerprint(tmp_path: Path) -> None:
    """A plan that was stored before the timeline had them still replays with its fingerprint."""
    failed = lose_lease(tmp_path)
    failed.history.save(tmp_path / "run.jsonl")
    plain = [replace(each, annotations=None) if isinstance(each, AppRan) else each for each in failed.history.records]

    assert History(records=plain).fingerprint() == failed.history.fingerprint()
    assert timeline(failed.plan, load(tmp_path / "run.jsonl")) == timeline(failed.plan, failed.history)

"""Judges an upgrade: a store that a release has written must show the same in this version as in that release.

The release plays a trace, and is then killed or shut down. Both versions open a copy of its store. This version must
also show the same after it has been killed and started again.

A release can have a bug that changes a store at a restart. This version may therefore also show what the release
showed just before it stopped. The messages and the state of a stream must all agree with one of the two.
"""

import re
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec.structs import replace

from refjs.conform.traces.play import play
from refjs.conform.traces.replication import map_stream_config
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import MARK, Request, Restart, Trace, encode
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.support.driver import EPOCH
from tests.release.upgrades.contents import Contents, read_contents
from tests.release.upgrades.servers import Files, Host
from tests.release.upgrades.versions import Release, ReleaseFailedError, ServerLink
from tests.search.judge import Judge, Verdict

DEPLOYMENTS: Final = {"standalone": (1, 1), "r1": (3, 1), "r3": (3, 3)}
"""The numbers of servers and replicas."""
_REOPENED: Final = EPOCH - 3_600 * SECOND
"""The stores are opened with a clock that is behind, so that no message expires and no schedule fires meanwhile."""
_COUNTS: Final = re.compile(r"^[^/]*/consumer/[^/]*/(num_|ack_floor)")


class _TraceEndedError(Exception):
    """Ends a trace before its player deletes the streams."""


def make_judge(release: Release, deployment: str) -> Judge:
    """Return the judge of upgrades from ``release`` in one of the ``DEPLOYMENTS``."""
    return Judge("upgrade", {}, partial(_judge_upgrade, release, deployment))


def _judge_upgrade(release: Release, deployment: str, trace: Trace, seed: int) -> Verdict:
    """Play ``trace`` on ``release``, and compare the versions. If the release itself fails, nothing is judged."""
    ids = {step.headers.get("Nats-Msg-Id", "") for step in trace.steps if isinstance(step, Request)} - {""}
    ids = {each.replace(MARK, PREFIX) for each in ids}
    try:
        running, stores = _play_and_stop(release, trace, deployment, seed)
        shown = [read_contents(ServerLink(release, store, _REOPENED, seed), ids) for store in stores.values()]
    except ReleaseFailedError:
        return Verdict(replace(trace, steps=[]))
    for (ending, store), expected in zip(stores.items(), shown, strict=True):
        link = ServerLink(Host(), store, _REOPENED, seed)
        for start in ("first", "second"):
            differences = _list_differences(expected, running, read_contents(link, ids))
            if _miscounts_pending(release, trace):  # The invariants still check the counts.
                differences = [each for each in differences if not _COUNTS.search(each)]
            if differences:
                kind = re.sub(r"^[^/]*|/\d+|(?<=consumer)/[^/]*|(?<=/id)/[^/]*", "", differences[0].partition(" ")[0])
                return Verdict(trace, f"{deployment}, {ending}, {start} start: " + "\n".join(differences), kind)
            link.check_invariants()
            if start == "first":
                link.start(link.stop(kill=True), _REOPENED)
    return Verdict(trace, features=frozenset({deployment}))


def _miscounts_pending(release: Release, trace: Trace) -> bool:
    """Return whether the trace can store a subject with an empty token, which consumers missed up to 0.3.0."""
    return release.version in ("0.1.0", "0.2.0", "0.3.0") and "{{split(" in encode(trace)


def _play_and_stop(
    release: Release, trace: Trace, deployment: str, seed: int
) -> tuple[Contents, dict[str, list[Files]]]:
    """Return what the release shows at the end, its store after a kill, and that after a shutdown if it differs."""
    servers, replicas = DEPLOYMENTS[deployment]
    link = ServerLink(release, [{} for _ in range(servers)], EPOCH, seed)
    play_without_cleanup(link, trace, replicas)
    running, killed, stopped = read_contents(link, None), link.stop(kill=True), link.stop(kill=False)
    return running, {"kill": killed} if killed == stopped else {"kill": killed, "shutdown": stopped}


def play_without_cleanup(link: ServerLink, trace: Trace, replicas: int) -> None:
    """Play ``trace`` with ``replicas`` replicas of each stream, and keep the streams."""
    steps = [map_stream_config(step, lambda config: config | {"num_replicas": replicas}) for step in trace.steps]
    steps.append(Restart(at=trace.end))
    restarts = [step for step in steps if isinstance(step, Restart)]
    with suppress(_TraceEndedError):
        play(link, [Trace(steps=steps, end=trace.end)], [PREFIX], restart=partial(_restart, link, restarts))


def _restart(link: ServerLink, restarts: list[Restart], step: Restart) -> None:
    del restarts[0]
    if not restarts:
        raise _TraceEndedError
    link.start(link.stop(kill=step.kill), link.now() + step.takes * MILLISECOND)


def _list_differences(reopened: Contents, running: Contents, actual: Contents) -> list[str]:
    """Describe the facts in which ``actual`` differs from the release's restart, unless the restart changed them."""
    changed = {_find_unit(path) for path in _list_differing_paths(running, actual)}
    return [
        f"{path} was {reopened.get(path)!r:.200}, and is {actual.get(path)!r:.200}"
        for path in _list_differing_paths(reopened, actual)
        if _find_unit(path) in changed and not _follows_from_new_copies(path, reopened, running, actual)
    ]


def _follows_from_new_copies(path: str, reopened: Contents, running: Contents, actual: Contents) -> bool:
    """Return whether a mirror or a source can have changed a fact by catching up after both restarts.

    Each version stores new copies by its own rules, and they can displace older messages. They never alter those.
    """
    stream, section, key, *_ = (*path.split("/"), "")
    last_seq = f"{stream}/state/last_seq"
    is_copy = f"{stream}/config/sources" in actual or f"{stream}/config/mirror/name" in actual
    if not is_copy or min(reopened.get(last_seq, 0), actual[last_seq]) <= running.get(last_seq, 0):
        return False
    if section == "message":
        return int(key) > running.get(last_seq, 0) or path not in actual or path not in reopened
    return section == "state"


def _list_differing_paths(one: Contents, other: Contents) -> list[str]:
    paths = sorted(one.keys() | other.keys(), key=lambda path: ("/message/" not in path, path))
    return [path for path in paths if one.get(path) != other.get(path) and not path.endswith("/_nats.ver")]


def _find_unit(path: str) -> str:
    """Return the name of the facts that must agree together: a consumer, an ID, or the rest of a stream."""
    parts = path.split("/")
    is_separate = parts[1] in ("consumer", "id") or parts[-1] == "consumer_count"
    return "/".join(parts[: 3 if is_separate else 1])

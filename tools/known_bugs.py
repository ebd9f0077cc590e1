"""Writes the list from which an answer names the known bugs of its release (``refjs.support.known_bugs``).

The list has the bugs that lose or withhold messages, or bring removed ones back, and that depend on a configuration.
"""

import json
from collections.abc import Iterable, Iterator
from typing import Final

from refjs.conform import releases
from refjs.support.known_bugs import ReleaseBug
from refjs.support.release_names import ReleaseRange
from sim.deployments.profiles import AFFECTED_RELEASES
from sim.scenarios.findings import FINDINGS

_OLD_SOURCING: Final = ReleaseBug(
    "If the origin of a mirror or source is a work queue or an interest stream, it removes each message when it sends"
    " it. Messages that are lost on the way, for example on a leaf node link, are never copied.",
    "seen on 2.10.25 and 2.12.8",
    ("copy",),
    ReleaseRange(("2.14.0",)),
)
_DEFECTS: Final = {
    "CLU-PUB-006/5": (
        "replicated discard=new",
        "The ID of a message that a full stream rejected cannot be used again.",
    ),
    "CON-ACK-004/2": ("consumer.ack_policy=all", "The ack of a redelivery also acknowledges later messages."),
    "CON-INA-001/2": (
        "consumer.inactive_threshold consumer.ack_policy=explicit",
        "A consumer is deleted for inactivity although it awaits an ack.",
    ),
    "CON-POS-005/2": (
        "consumer.deliver_policy=by_start_time",
        "A consumer starts at the wrong message if the one at its start time was deleted.",
    ),
    "CON-PRG-003/2": (
        "consumer.filter_subjects",
        "A purge of one filter subject makes a consumer skip the messages of its other filters.",
    ),
    "CON-PRI-004/1": (
        "consumer.priority_policy=pinned_client",
        "After a client is unpinned, the next waiting client is not served at once.",
    ),
    "CON-PUL-007/5": (
        "consumer.max_deliver",
        "A `no_wait` pull gets no response if all remaining messages have reached `max_deliver`.",
    ),
    "STR-BAT-014/1": (
        "allow_atomic discard_new_per_subject",
        "An atomic batch that exceeds a per-subject limit is not refused as a whole.",
    ),
    "STR-MGET-004/4": (
        "max_msgs_per_subject",
        "After a subject's newest message is deleted, a get does not return the previous one.",
    ),
    "STR-MIR-004/3": ("mirror", "A mirror that does not allow rollups does not copy them."),
    "STR-MIR-007/1": ("mirror", "A mirror does not copy a second message with the same ID."),
    "STR-RET-005/3": (
        "retention=interest",
        "A message can stay after all interested consumers have it, if a consumer was created later.",
    ),
    "STR-ROL-001/4": ("storage=file allow_rollup_hdrs", "Messages that a rollup has replaced return after a kill."),
    "STR-SEQ-004/5": (
        "storage=file retention=interest",
        "After a kill, the sequence of a message that had no interest is used again.",
    ),
    "STR-SEQ-004/6": (
        "retention=interest allow_rollup_hdrs",
        "A rollup of one subject can remove wanted messages on other subjects.",
    ),
    "STR-SRC-007/1": ("sources", "A message that was copied and then removed is copied again after a restart."),
}
"""The conditions and the harm of some vectors that older releases fail."""


def _find_failing_releases(vector: str) -> ReleaseRange:
    measured = json.loads(releases.RECORD.read_text(encoding="utf-8"))["released"]
    ranges = [each.split(" to ") for each in releases.known(vector)]
    fixed_in = tuple(measured[measured.index(ends[-1]) + 1] for ends in ranges)
    return ReleaseRange(fixed_in) if ranges[0][0] == measured[0] else ReleaseRange(fixed_in, ranges[0][0])


def _list_published_bugs() -> Iterator[ReleaseBug]:
    """Yield the fixed bugs of the gallery. Most are imitated only in a bare Raft group, which has no streams."""
    for bug, affected in AFFECTED_RELEASES.items():
        finding = next(each for each in FINDINGS if each.known_bug is bug)
        if affected.fixed_in:
            yield ReleaseBug(
                finding.story, f"nats-server #{finding.link.rpartition('/')[2]}", ("replicated",), affected
            )


def format_known_bugs(observed: Iterable[ReleaseBug]) -> str:
    """Return the JSON text, given the bugs from docs/lists/nats-server-bugs.toml."""
    defects = (
        ReleaseBug(text, f"vector {vector}", (*conditions.split(),), _find_failing_releases(vector))
        for vector, (conditions, text) in _DEFECTS.items()
    )
    rows = (
        json.dumps({"text": each.text, "source": each.source, "when": each.conditions, **each.releases._asdict()})
        for each in (_OLD_SOURCING, *_list_published_bugs(), *defects, *observed)
    )
    return "[\n" + ",\n".join(rows) + "\n]\n"

"""Lists the situations in which a correct server may respond to a script differently from the reference server.

The entries have the same form as the conformance suite's known bugs.
An entry applies only if its steps precede the difference.
"""

from __future__ import annotations

from typing import Final

from refjs.conform.hunting.known_bugs import KnownBug, step_text_for_matching
from refjs.conform.hunting.symptoms import difference_signature
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Trace
from sim.clients.script_differences import Difference

_FAULT: Final = r"^(kill|restart) .*client:simulator|^STREAM.LEADER.STEPDOWN .*lane:step down"
_COPY: Final = "mirror:|sources:"
_STATUS: Final = r"(?<!config)\.(mirror|sources)"

EXCUSES: Final = (
    KnownBug(
        "backup-into-stream",
        "A backup is compressed and contains timestamps and the number of replicas, so its size varies.",
        [[r"^STREAM.SNAPSHOT .*deliver_subject:%\."]],
        ".",
    ),
    KnownBug(
        "origin-deleted",
        "After a restart, a mirror or source whose origin was deleted reports that it has never been connected.",
        [[_COPY, "^STREAM.DELETE", _FAULT]],
        _STATUS + r"(\.active)? ",
    ),
    KnownBug(
        "origin-recreated",
        "A mirror or source finds a recreated origin at once after a restart, but otherwise only after a timeout.",
        [[_COPY, "^STREAM.DELETE .*%[ST]", "^STREAM.(CREATE|RESTORE) .*%[ST]", _FAULT]],
        r"^STREAM.INFO",
    ),
    KnownBug(
        "copy-held-up",
        "A blocked mirror or source updates its lag only when it retries, and a restart causes an early retry.",
        [[f"^(?=.*({_COPY}))(?=.*(max_msg_size:|allow_msg_counter:true))", _FAULT]],
        _STATUS + r"\.lag ",
    ),
    KnownBug(
        "erased-message-id",
        "After a restart, an error cannot quote the ID of a securely deleted message.",
        [["Nats-Msg-Id", "^STREAM.MSG.DELETE (?!.*no_erase:true)", _FAULT, "Nats-Expected-Last-Msg-Id"]],
        r"^publish \S*\.description ",
    ),
)
_OF_UNRECORDED: Final = KnownBug(
    "direct-get-from-mirror", "Either a stream or its mirror may answer a direct get.", [["mirror:"]], "^DIRECT.GET"
)


def is_allowed_difference(faulted: Trace, found: Difference, *, is_recorded: bool) -> bool:
    """Return whether a correct server may show a difference. ``faulted`` is the script with the simulator's faults."""
    symptom = " ".join(difference_signature(Finding(faulted, found.mismatch, {}, {})))
    lines = [step_text_for_matching(step) for step in faulted.steps if step.at <= found.at]
    excuses = EXCUSES if is_recorded else (*EXCUSES, _OF_UNRECORDED)
    return any(each.matches_steps_and_symptom(lines, symptom) for each in excuses)

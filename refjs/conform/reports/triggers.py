"""Describes a failure by what sets it off and by what it affects, whichever request or environment has shown it."""

import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from refjs.conform.deviation import Deviation
from refjs.conform.reports.contrast import failing_step, is_read_only, operation_name_of_step
from refjs.conform.reports.settings import Setting, settings_used_by_steps
from refjs.conform.traces.trace import Ack, Request, Step, Subscribe

RECOVERY: Final = Setting("recovery")
"""Stands for every restart, fault and operator action. Each of them makes a server rebuild its state."""
_PULL: Final = "CONSUMER.MSG.NEXT"
_CREATES_CONSUMER: Final = re.compile(r"\$JS\.API\.CONSUMER\.(?:DURABLE\.)?CREATE\.([^.]+\.[^.]+)")
_MEANS: Final = {
    "stream": {"allow_direct", "no_ack"},
    "consumer": {"ack_wait", "deliver_subject", "priority_groups"},
    "header": {"Nats-Batch-Commit", "Nats-Batch-Sequence"},
    "pull": {"batch", "body", "expires", "group", "no_wait"},
    "STREAM.INFO": {"deleted_details", "subjects_filter"},
    "STREAM.MSG.GET": {"", "seq"},
    "STREAM.MSG.DELETE": {"no_erase", "seq"},
}
"""The settings with which a test merely makes a bug visible."""
_STORAGE: Final = ("num_replicas", "compression", "persist_mode", "mem_storage", "placement")


class Trigger(NamedTuple):
    """The kinds of setting and operation in a test.

    Another test can have the same bug if its ``uses`` includes this test's ``needs``.
    """

    needs: frozenset[Setting]
    uses: frozenset[Setting]

    @property
    def operations(self) -> frozenset[Setting]:
        """The needed API requests, such as a purge. A stream's update is left out, because it can start a timer."""
        requests = (each for each in self.needs if not each.name and each.owner.startswith(("STREAM.", "CONSUMER.")))
        return frozenset(requests) - {Setting("STREAM.UPDATE")}


def find_trigger(failure: Deviation) -> Trigger:
    """Return the trigger of a failure. The environment and the failed read are needed only if nothing else is."""
    steps, failed = list(failure.earlier), failing_step(failure)
    if failed in steps and not is_delivery(failed):
        steps = steps[: steps.index(failed) + 1]
    of_client = [step for step in steps if isinstance(step, Request | Ack | Subscribe)]
    changes = _list_kinds(step for step in of_client if not is_read_only(step))
    changes |= {Setting("CONSUMER.UPDATE")} if _updates_consumer(of_client) else set()
    storage = frozenset(each for each in changes if each.name.startswith(_STORAGE))
    environment = storage | _list_kinds(step for step in steps if not isinstance(step, Request | Ack | Subscribe))
    # Whatever precedes the first request only sets the server up.
    later = steps[steps.index(of_client[0]) :] if of_client else []
    recovery = {RECOVERY} if _list_kinds(each for each in later if each not in of_client) else set()
    read = _list_kinds([failed] if failed is not None and is_read_only(failed) else [])
    needs = (changes - storage) | recovery if changes - storage else environment or read
    return Trigger(needs, changes | environment | recovery | read)


def _updates_consumer(steps: Iterable[Step]) -> bool:
    """Return whether a consumer gets new settings, other than the timers with which a test provokes a redelivery."""
    first: dict[str, set[Setting]] = {}
    for step in steps:
        if isinstance(step, Request) and (found := _CREATES_CONSUMER.match(step.subject)):
            settings = {each for each in settings_used_by_steps([step]) if each.name not in {"ack_wait", "backoff"}}
            if first.setdefault(found[1], settings) != settings:
                return True
    return False


def _list_kinds(steps: Iterable[Step]) -> frozenset[Setting]:
    settings = settings_used_by_steps(steps)
    return frozenset(each.kind for each in settings if each.name not in _MEANS.get(each.owner, ()))


def list_shared_settings(failures: Sequence[Deviation]) -> list[str]:
    """Return the names of the settings that all those failures need whose tests have no spare steps."""
    needs = [find_trigger(each).needs for each in failures if each.is_concise]
    shared = frozenset.intersection(*needs) if needs else ()
    return sorted({f"{each.value.strip('"')} {each.name}".lstrip() for each in shared if each.name})


def is_delivery(step: Step | None) -> bool:
    """Return whether a step receives the messages of a consumer or of a publisher."""
    is_next = isinstance(step, Ack) and step.text.startswith("+NXT")
    return is_next or isinstance(step, Subscribe) or operation_name_of_step(step) == _PULL


def find_fatal_steps(crash: Deviation) -> Sequence[Step]:
    """Return the last step before a crash, and before it the API request that the server may still have been serving.

    The server queues API requests, so a plain publish can overtake the one that it does not survive.
    """
    steps = [step for step in crash.earlier if not isinstance(step, Subscribe)]
    others = [step for step in steps if operation_name_of_step(step) != "publish" or getattr(step, "headers", None)]
    if crash.test is not None or not others or others[-1] is steps[-1]:
        return steps[-1:]
    is_suspect = isinstance(others[-1], Request) and "CREATE" not in operation_name_of_step(others[-1])
    return [others[-1], steps[-1]] if is_suspect else steps[-1:]

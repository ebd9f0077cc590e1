"""Decides whether the messages, errors and results that the application saw are acceptable."""

import base64
import json
import re
import time
from collections.abc import Sequence
from typing import Final, final

from refjs.conform.client.driver import Event
from refjs.conform.client.record import FailedError, Harm, ReportedError
from refjs.conform.client.servers import CONSUMER, Server
from refjs.explain_rules.phrases import printable

OBJECT: Final = "".join(f"{number:07} " for number in range(70_000)).strip()
"""The content of the object, which takes five chunks of the default size."""
_RECENT_SECONDS: Final = 15
"""An error excuses a stall only if the library is still reporting it. An early warning does not announce a stall."""
_VALUE_SHOWN_MAX: Final = 20
_SECONDS_FOR_ERROR: Final = 2
"""An operation's error may follow its end by this much."""


@final
class Application:
    """What the application should receive, and what the library has given it."""

    def __init__(self, delivered: Sequence[str], *, is_exact: bool) -> None:
        """``delivered`` is the growing list of the messages on the wire."""
        self.expected: list[str] = []
        self.received: list[str] = []
        self.has_fault = False
        self.is_fault_permanent = False
        self.reported: set[str] = set()
        """The events and the kinds of error that the driver has printed."""
        self.missing_when_ready: list[str] = []
        self._delivered = delivered
        self._is_exact = is_exact
        self._position = 0
        self._last: dict[str, tuple[float, str]] = {}
        """The time and the text of the last event of each kind."""

    def record_and_check_event(self, event: Event) -> None:
        """Note an event, and raise ``FailedError`` if it is a message that should not have come now."""
        self._last[event.event] = time.monotonic(), printable(event.data)
        self.reported |= {event.event, event.kind}
        if event.event == "ready":
            self.missing_when_ready = self.list_missing_messages()
        if event.event != "message":
            return
        value, missing = printable(event.data.strip()), self.list_missing_messages()
        if value not in self.expected:
            raise FailedError(Harm.WRONG_RESULT, f"The application got `{value}`, for which it had not asked.")
        if self._is_exact and value in self.received:
            raise FailedError(Harm.DISORDER, f"The application got {value} twice.")
        if self._is_exact and value != missing[0]:
            raise FailedError(Harm.LOSS, f"The application got {value} without {missing[0]}.")
        if value not in self._delivered[self._position :]:
            raise FailedError(Harm.DISORDER, f"The application got {value} in another order than on the wire.")
        self._position = self._delivered.index(value, self._position) + 1
        self.received.append(value)

    def record_fault_start(self, *, is_permanent: bool) -> None:
        """Note that a fault begins. Earlier errors say nothing about it."""
        self.has_fault, self.is_fault_permanent = True, is_permanent
        if "end" not in self._last:
            self.forget_events("error", "notice", "failed")

    def forget_events(self, *kinds: str) -> None:
        """Make the earlier events of these kinds excuse nothing."""
        self._last = {kind: each for kind, each in self._last.items() if kind not in kinds}

    def has_event(self, kind: str) -> bool:
        """Return whether there is an event of this kind that has not been forgotten."""
        return kind in self._last

    def list_missing_messages(self) -> list[str]:
        """Return the messages that have not arrived yet."""
        return [each for each in self.expected if each not in self.received]

    def raise_if_error_reported(self, *kinds: str, within: float = float("inf")) -> None:
        """Raise ``ReportedError`` if the library has reported one of ``kinds``, or ``FailedError`` without a fault."""
        for kind in kinds:
            if kind in self._last and time.monotonic() - self._last[kind][0] < within:
                text = describe_error(kind, self._last[kind][1])
                if self.has_fault:
                    raise ReportedError(text)
                raise FailedError(Harm.WRONG_RESULT, f"The library gave up on a healthy server: {text}.")

    def raise_if_stopped(self, awaited: str) -> None:
        """Raise an error if it is already clear that ``awaited`` will never arrive."""
        self.raise_if_error_reported("closed", *(("error", "failed") if self.is_fault_permanent else ()))
        if "end" in self._last and time.monotonic() > self._last["end"][0] + _SECONDS_FOR_ERROR:
            self.raise_if_error_reported("error")
            raise FailedError(Harm.SILENT_END, f"The operation ended before {awaited}, and returned no error.")

    def has_all_messages(self) -> bool:
        """Return whether every message has arrived. Raise an error if it is already clear that some never will."""
        if missing := self.list_missing_messages():
            self.raise_if_stopped(missing[0])
        return not missing

    def build_stall_error(self, seconds: float, heartbeat: float = 0, awaited: str = "") -> FailedError:
        """Return the failure of an operation that has not delivered everything, unless it keeps reporting errors.

        A ``notice`` is no excuse, because it does not tell the application which operation has stopped.
        """
        self.raise_if_error_reported("error", "failed", within=max(_RECENT_SECONDS, 3 * heartbeat))
        told = "the operation had reported no error"
        if "error" in self._last:
            told = f"the operation had reported nothing since `{describe_error('error', self._last['error'][1])}`"
        awaited = awaited or self.list_missing_messages()[0]
        return FailedError(Harm.STALL, f"After {seconds:g} s, {awaited} had not arrived, and {told}.")


def describe_error(kind: str, text: str) -> str:
    """Return the text of an event that reports an error, as a part of a sentence."""
    return text.rstrip(".") or ("the connection is closed" if kind == "closed" else f"`{kind}` without a text")


async def read_stored_payload(server: Server, **selection: object) -> str:
    """Return the payload of a stored message, or an empty string."""
    found = await server.call_api("STREAM.MSG.GET.{}", selection)
    return base64.b64decode(found.get("message", {}).get("data", "")).decode(errors="replace")


async def check_acked_values_stored(server: Server, values: Sequence[str], result: Event) -> None:
    """Check that each confirmed value is at the sequence that the application was given. -1 stands for an error."""
    seqs = result.seqs or [int(each) for each in re.findall(r'"seq": ?(\d{1,18})', result.data)]
    if len(seqs) != len(values):
        raise FailedError(Harm.WRONG_RESULT, f"The operation succeeded with {len(seqs)} of {len(values)} acks.")
    for value, seq in zip(values, seqs, strict=True):
        if seq >= 0 and (stored := await read_stored_payload(server, seq=seq)) != value:
            raise FailedError(
                Harm.LOSS, f"{value} was confirmed at sequence {seq}, which holds {printable(stored) or 'nothing'}."
            )


async def check_object_complete(server: Server) -> None:
    """Check that a confirmed object has its metadata and all its chunks."""
    try:
        meta = json.loads(await read_stored_payload(server, last_by_subj="$O.B.M.>"))
        subject, chunks = f"$O.B.C.{meta['nuid']}", int(meta["chunks"])
    except ValueError, KeyError, TypeError:
        raise FailedError(Harm.LOSS, "The put succeeded, but the object has no valid metadata.") from None
    info = await server.call_api("STREAM.INFO.{}", {"subjects_filter": "$O.B.C.>"})
    if (stored := info["state"].get("subjects", {}).get(subject, 0)) != chunks:
        raise FailedError(Harm.LOSS, f"The put succeeded, but the server has {stored} of its {chunks} chunks.")


async def is_applied(server: Server, operation: str) -> bool:
    """Return whether the server shows the effect of an operation that changes or deletes something."""
    if operation.endswith("_consumer"):
        exists = any(each["name"] == CONSUMER for each in await server.list_consumers())
        return exists == (operation == "create_consumer")
    state = (await server.call_api("STREAM.INFO.{}"))["state"]
    if operation == "purge_stream":
        return not state["messages"]
    last = await read_stored_payload(server, seq=state["last_seq"])
    if operation == "object_delete":
        return bool(re.search(r'"deleted": ?true', last))
    return not last and (operation == "kv_delete" or state["messages"] == 1)


async def check_ack_stored(server: Server) -> None:
    """Check that the consumer has the acknowledgement that the library has reported as confirmed."""
    if any(each["num_ack_pending"] for each in await server.list_consumers()):
        raise FailedError(Harm.LOSS, "The acknowledgement was confirmed, but the server still waits for it.")


def check_returned_values(got: Sequence[str], expected: Sequence[str]) -> None:
    """Check a result that the library has returned as complete."""
    if got != expected:
        harm = Harm.LOSS if set(expected) - set(got) else Harm.DISORDER
        shown, wanted = (
            f"{len(each[0]):,} bytes"
            if each and len(each[0]) > _VALUE_SHOWN_MAX
            else printable(" ".join(each)) or "nothing"
            for each in (got, expected)
        )
        other = "other content of " if shown == wanted else ""
        raise FailedError(harm, f"The operation succeeded with {other}{shown} instead of {wanted}.")

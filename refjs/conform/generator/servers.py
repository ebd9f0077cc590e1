"""Operations on the server: its accounts, and restarts."""

from __future__ import annotations

from typing import Final

from refjs.conform.generator.draft import Draft, Option
from refjs.conform.traces.setup import Account, Import, Limits, Setup

OTHER_ACCOUNT: Final = "B"
_QUIET_MS: Final = 240
"""The idle time before and after a restart, in which a server writes the state of its consumers."""
_SMALL: Final = (400, 1_000, 100_000)


def set_up_accounts(draft: Draft) -> None:
    """Restart the server with two accounts of the trace's own. The first may have limits and imports."""
    sizes = ("max_memory", "max_storage", "memory_max_stream_bytes", "storage_max_stream_bytes")
    limits = {name: draft.pick(*_SMALL) for name in sizes if draft.happens(0.2)}
    limits |= {
        name: draft.pick(1, 2) for name in ("max_streams", "max_consumers", "max_ack_pending") if draft.happens(0.2)
    }
    imports = (
        Import(kind="stream", account=OTHER_ACCOUNT, subject=draft.pick("%.>", "%.a", "k%.>", "r%.>")),
        Import(kind="service", account=OTHER_ACCOUNT, subject="t%.>"),
    )
    first = Account(
        name="A",
        limits=Limits(**limits, max_bytes_required=draft.happens(0.05)),
        imports=tuple(each for each in imports if draft.has(Option.IMPORTS) and draft.happens(0.7)),
    )
    draft.restart(setup=Setup(accounts=(first, Account(name=OTHER_ACCOUNT))))


def restart(draft: Draft, *, kill: bool) -> None:
    """Stop or kill the server while it is idle, and start it again."""
    draft.wait(_QUIET_MS)
    draft.restart(kill=kill)
    draft.wait(_QUIET_MS)


def pass_time(draft: Draft) -> None:
    """Wait until the server's next timer has fired, or for a random time."""
    due = draft.rehearsal.next_deadline()
    is_near = due is not None and due - draft.now < 2_200 and draft.happens(0.7)  # noqa: PLR2004 - the longest TTL
    draft.wait(max(due - draft.now, 0) if due is not None and is_near else draft.pick(60, 130, 280))

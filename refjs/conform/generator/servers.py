"""Operations on the server: its accounts, and restarts."""

from typing import Final

from msgspec.structs import replace

from refjs.conform.generator.clients import CLIENTS, OTHER_ACCOUNT, PATTERNS, RAW
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.streams import IMPORTED_SERVICES
from refjs.conform.traces.setup import Account, Import, Limits, Setup, User

_QUIET_MS: Final = 240
"""The idle time before and after a restart, in which a server writes the state of its consumers."""
_SMALL: Final = (400, 1_000, 100_000)


def set_up_accounts(draft: Draft) -> None:
    """Restart the server with two accounts of the trace's own. The first may have limits, imports and users."""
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
        imports=tuple(each for each in imports if draft.has_feature(Option.IMPORTS) and draft.happens(0.7)),
        users=tuple(
            _draw_user_with_permissions(draft, each)
            for each in (*CLIENTS, RAW)
            if draft.has_feature(Option.PERMISSIONS)
        ),
    )
    draft.notes_of_kind(IMPORTED_SERVICES).extend(each.subject for each in first.imports if each.kind == "service")
    if not draft.has_feature(Option.JETSTREAM) and draft.has_feature("limits for clients", 0.3):
        first = _set_random_client_limit(draft, first)
    draft.restart(setup=Setup(accounts=(first, Account(name=OTHER_ACCOUNT))))


def _draw_user_with_permissions(draft: Draft, client: str) -> User:
    """Return a user with random permissions. A client of JetStream may still use the API and its inboxes."""

    def draw(probability: float, *choices: str) -> tuple[str, ...]:
        return tuple(draft.chance.sample(sorted({*choices}), draft.pick(1, 1, 2))) if draft.happens(probability) else ()

    if draft.has_feature(Option.JETSTREAM):
        subjects = ("%.a", "%.b", "%.x.*", *PATTERNS)
        return User(client=client, deny_publish=draw(0.5, *subjects), deny_subscribe=draw(0.5, *subjects))
    in_groups = (*PATTERNS, *(f"{each} *" for each in PATTERNS if draft.has_feature("permissions of queue groups")))
    return User(
        client=client,
        allow_publish=draw(0.15, *PATTERNS),
        deny_publish=draw(0.3, *PATTERNS),
        allow_subscribe=draw(0.2, *in_groups),
        deny_subscribe=draw(0.7, *in_groups),
    )


def _set_random_client_limit(draft: Draft, account: Account) -> Account:
    """Set one limit. After a restart all clients connect at once, so chance would decide which one is refused."""
    choices = [
        replace(account, max_subscriptions=draft.pick(2, 4)),
        replace(account, max_payload=draft.pick(5, 20, 512)),
    ]
    max_connections = draft.pick(2, 3)  # Skipping this draw would change the trace of a seed.
    if not draft.has_feature(Option.RESTARTS):
        choices.append(replace(account, max_connections=max_connections))
    return draft.pick(*choices)


def restart(draft: Draft, *, kill: bool, setup: Setup | None = None) -> None:
    """Stop or kill the server while it is idle, and start it again."""
    draft.wait(_QUIET_MS)
    draft.restart(kill=kill, setup=setup)
    draft.wait(_QUIET_MS)


def pass_time(draft: Draft) -> None:
    """Wait until the server's next timer has fired, or for a random time."""
    due = draft.rehearsal.next_deadline()
    is_near = due is not None and due - draft.now < 2_200 and draft.happens(0.7)  # noqa: PLR2004 - the longest TTL
    draft.wait(max(due - draft.now, 0) if due is not None and is_near else draft.pick(60, 130, 280))

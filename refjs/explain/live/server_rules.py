"""Turns the account info and the monitoring reports into findings. A test server records the effects instead."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from refjs.core.types.config import StorageKind
from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live.fields import Fields
from refjs.explain_rules import advice, fixes
from refjs.explain_rules.about_blockers import PATIENCE
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.facts import SlowClient, StreamFacts
from refjs.explain_rules.phrases import backtick, printable
from refjs.explain_rules.record import Decision

_NEARLY_FULL: Final = 0.95
_ENOUGH_ROOM: Final = 0.8
"""The share of a limit that remains in use after the suggested purge."""
_RECENT: Final = 600 * SECOND
NO_META_LEADER: Final = 10008
_USUAL_MAX_PENDING: Final = 64 << 20
_CLOSE_REASONS: Final = {
    "Slow Consumer": ("slow_consumer", "Slow Consumer"),
    "Maximum Message Payload": ("payload_too_large", "Maximum Payload"),
}
"""The cause and the protocol error for the start of a close reason."""


class FullStorage(NamedTuple):
    """An account, a tier or a server that uses nearly all of its ``storage`` or its ``memory``."""

    owner: str
    kind: str
    used: int
    limit: int
    server: str = ""
    tier: str = ""

    def explain(self, streams: Sequence[StreamFacts]) -> Decision:
        """Return the finding, with a command if one of ``streams`` can free enough space."""
        said = (
            f"{self.owner} uses {self.used:,} of {self.limit:,} bytes of JetStream {self.kind}. "
            "A publish that exceeds the limit is rejected."
        )
        change = "Raise the limit, or free space."
        level = None if self.used >= self.limit else Severity.WARNING
        found = Decision("storage_full", said, "STR-LIM-012", change, level=level)
        own = [
            each
            for each in streams
            if (each.config.storage is StorageKind.MEMORY) == (self.kind == "memory")
            and self.tier in ("", f"R{max(each.config.num_replicas, 1)}")
            and (not self.server or self.server in (each.replicas.peers or [self.server]))
        ]
        found.command, found.caution = fixes.free_space_command(own, self.used - int(self.limit * _ENOUGH_ROOM))
        return found


def label_client(client: Fields) -> str:
    """Return the name of a connection with its ID, because the instances of an application often share a name."""
    return (
        f"{printable(client.get_string('name'))} cid:{client.get_integer('cid') or client.get_integer('id')}".lstrip()
    )


def explain_missing_jetstream(why: str) -> Decision:
    """Return the finding that the login cannot use JetStream."""
    change = "Enable JetStream for the server and for the account, or check the JetStream domain."
    return Decision("no_jetstream", f"JetStream is not available to this login: {why}.", "PRO-DLV-008", change)


def find_account_problems(info: Fields) -> list[Decision | FullStorage]:
    """Return the problems in the response to ``$JS.API.INFO``."""
    if info["error"].get_integer("err_code") == NO_META_LEADER:
        return [explain_missing_meta_leader()]
    tiers = {name: info["tiers"][name] for name in info["tiers"].raw}
    return [
        each._replace(tier=name)
        for name, tier in (tiers or {"": info}).items()
        for each in _find_full_storage(
            f"The account's tier {backtick(name)}" if name else "The account", tier, tier["limits"]
        )
    ]


def find_varz_problems(varz: Fields) -> list[Decision | FullStorage]:
    """Return the problems in a server's ``varz`` report."""
    jetstream, name = varz["jetstream"], varz.get_string("server_name")
    full = _find_full_storage(f"Server {backtick(name)}", jetstream["stats"], jetstream["config"])
    found: list[Decision | FullStorage] = [each._replace(server=name) for each in full]
    if jetstream["meta"] and not jetstream["meta"].get_string("leader"):
        found.append(explain_missing_meta_leader())
    return found


def explain_missing_meta_leader() -> Decision:
    """Return the finding that the cluster's metadata group has no leader."""
    said = "The cluster has no metadata leader, so no stream or consumer can be listed, created or changed."
    return Decision("no_meta_leader", said, "CLU-RD-002", "Restore a majority of the JetStream servers.")


def _find_full_storage(owner: str, usage: Fields, limits: Fields) -> list[FullStorage]:
    found = [
        FullStorage(owner, kind, usage.get_integer(kind), limits.get_integer(f"max_{kind}"))
        for kind in ("storage", "memory")
    ]
    return [each for each in found if 0 < each.limit * _NEARLY_FULL <= each.used]


def _list_subjects(client: Fields) -> list[str]:
    return [each.get_string("subject") for each in client.get_object_array("subscriptions_list_detail")]


def list_slow_clients(closed: list[Fields], max_pending: int) -> list[SlowClient]:
    """Return the connections that were closed as slow consumers. ``max_pending`` is 0 if it is unknown."""
    return [
        SlowClient(
            label_client(each),
            each.get_timestamp("stop"),
            each.get_integer("pending_bytes") or min(each.get_integer("out_bytes"), max_pending or _USUAL_MAX_PENDING),
            tuple(_list_subjects(each)),
        )
        for each in closed
        if each.get_string("reason").startswith("Slow Consumer")
    ]


def explain_closed_connections(closed: list[Fields], now: Nanos, inbox: str) -> list[Decision]:
    """Return the latest connection that the server recently closed for each reason that loses messages."""
    found = {}
    for each in sorted(closed, key=lambda each: each.get_timestamp("stop")):
        subjects, reason = _list_subjects(each), each.get_string("reason")
        # A consumer delivers again what an inbox has missed, so that loss does not last.
        has_only_inboxes = subjects and all(one.startswith(("_INBOX.", f"{inbox}.")) for one in subjects)
        for start, (cause, error) in _CLOSE_REASONS.items():
            period = PATIENCE if has_only_inboxes and cause == "slow_consumer" else _RECENT
            if reason.startswith(start) and now - (at := each.get_timestamp("stop")) < period:
                said = f"The server closed the connection of `{label_client(each)}`: {printable(reason)}."
                found[cause] = Decision(
                    cause, said, *advice.advice_for_protocol_error(error), at, client=label_client(each)
                )
    return list(found.values())

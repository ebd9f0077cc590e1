"""Turns the account info and the monitoring reports into findings. A test server records the effects instead."""

from __future__ import annotations

from typing import Final

from refjs.core.types.units import SECOND, Nanos
from refjs.diagnosis import advice
from refjs.diagnosis.causes import Severity
from refjs.diagnosis.phrases import backtick, printable
from refjs.diagnosis.record import Decision
from refjs.explain.live.fields import Fields

_NEARLY_FULL: Final = 0.95
_RECENT: Final = 600 * SECOND
NO_META_LEADER: Final = 10008
_CLOSE_REASONS: Final = {
    "Slow Consumer": ("slow_consumer", "Slow Consumer"),
    "Maximum Message Payload": ("payload_too_large", "Maximum Payload"),
}
"""The cause and the protocol error for the start of a close reason."""


def label_client(client: Fields) -> str:
    """Return the name of a connection with its ID, because the instances of an application often share a name."""
    return (
        f"{printable(client.get_string('name'))} cid:{client.get_integer('cid') or client.get_integer('id')}".lstrip()
    )


def explain_missing_jetstream(why: str) -> Decision:
    """Return the finding that the login cannot use JetStream."""
    change = "Enable JetStream for the server and for the account, or check the JetStream domain."
    return Decision("no_jetstream", f"JetStream is not available to this login: {why}.", "PRO-DLV-008", change)


def find_account_problems(info: Fields) -> list[Decision]:
    """Return the problems in the response to ``$JS.API.INFO``."""
    if info["error"].get_integer("err_code") == NO_META_LEADER:
        return [explain_missing_meta_leader()]
    tiers = {f"The account's tier {backtick(name)}": info["tiers"][name] for name in info["tiers"].raw}
    return [
        each
        for who, tier in (tiers or {"The account": info}).items()
        for each in _explain_usage_near_limit(who, tier, tier["limits"])
    ]


def find_varz_problems(varz: Fields) -> list[Decision]:
    """Return the problems in a server's ``varz`` report."""
    jetstream = varz["jetstream"]
    found = _explain_usage_near_limit(
        f"Server {backtick(varz.get_string('server_name'))}", jetstream["stats"], jetstream["config"]
    )
    if jetstream["meta"] and not jetstream["meta"].get_string("leader"):
        found.append(explain_missing_meta_leader())
    return found


def explain_missing_meta_leader() -> Decision:
    """Return the finding that the cluster's metadata group has no leader."""
    said = "The cluster has no metadata leader, so no stream or consumer can be listed, created or changed."
    return Decision("no_meta_leader", said, "CLU-RD-002", "Restore a majority of the JetStream servers.")


def _explain_usage_near_limit(who: str, usage: Fields, limits: Fields) -> list[Decision]:
    found = []
    for kind in ("storage", "memory"):
        used, limit = usage.get_integer(kind), limits.get_integer(f"max_{kind}")
        if 0 < limit * _NEARLY_FULL <= used:
            said = (
                f"{who} uses {used:,} of {limit:,} bytes of JetStream {kind}. "
                "A publish that exceeds the limit is rejected."
            )
            change = "Raise the limit, or free space. `nats stream report` lists the streams by size."
            level = None if used >= limit else Severity.WARNING
            found.append(Decision("storage_full", said, "STR-LIM-012", change, level=level))
    return found


def explain_closed_connections(closed: list[Fields], now: Nanos) -> list[Decision]:
    """Return the latest connection that the server recently closed for each reason that loses messages."""
    found = {}
    for each in sorted(closed, key=lambda each: each.get_timestamp("stop")):
        for start, (cause, error) in _CLOSE_REASONS.items():
            if each.get_string("reason").startswith(start) and now - each.get_timestamp("stop") < _RECENT:
                said = (
                    f"The server closed the connection of `{label_client(each)}`: "
                    f"{printable(each.get_string('reason'))}."
                )
                found[cause] = Decision(
                    cause, said, *advice.advice_for_protocol_error(error), each.get_timestamp("stop")
                )
    return list(found.values())

"""Enforcement of an account's connection limit on clients that are already connected (PRO-ACC-006)."""

from __future__ import annotations

from typing import Final

from refjs.account.account import Account
from refjs.account.config import NO_LIMIT
from refjs.engine.engine import Engine

TOO_MANY: Final = "maximum account active connections exceeded"


def close_too_many(engine: Engine, account: Account) -> None:
    """Close the newest clients of ``account`` until the account is within its connection limit."""
    limit = account.config.limits.max_connections
    if limit <= NO_LIMIT:
        return
    connections = [engine.router.connections[conn] for conn in account.connections]
    for connection in [each for each in connections if not each.closing][limit:]:
        engine.log_client_error(connection, TOO_MANY)
        engine.router.dirty.append(connection)
        connection.fail(TOO_MANY)

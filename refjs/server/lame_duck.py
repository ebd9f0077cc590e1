"""Lame duck mode, which notifies clients and disconnects them gradually to avoid a reconnect storm (PRO-LIV-003)."""

import asyncio
import random
from typing import Final

from refjs.core.cluster.routes.events import Retiring
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import Announced
from refjs.core.types.units import SECOND, Nanos
from refjs.server.event_loop import EventLoop

_HANDING_OVER: Final[Nanos] = SECOND


async def run_lame_duck_mode(node: EventLoop, announcement: Announcement) -> None:
    """Announce lame duck mode, wait for the grace period, and then close the remaining connections.

    In lame duck mode the server accepts no new clients, but JetStream stays available until the last client has
    disconnected. Before it disconnects any clients, a clustered server steps down as the leader of its Raft groups.
    """
    if node.cluster is not None:
        node.handle_cluster_event(Retiring())
        await _sleep_nanos(_HANDING_OVER)
    node.turn(Announced(announcement))
    if not node.connection_ids():
        return
    await _sleep_nanos(node.settings.limits.lame_duck_grace_period)
    node.log.write_info("Closing existing clients")
    await _close_connections_gradually(node)


async def _close_connections_gradually(node: EventLoop) -> None:
    """Close the connections in random order, spread over the lame duck duration and at most one second apart."""
    left = node.connection_ids()
    random.shuffle(left)
    limits = node.settings.limits
    apart = min(SECOND, (limits.lame_duck_duration - limits.lame_duck_grace_period) // max(1, len(left)))
    for index, conn in enumerate(left):
        if node.close_connection_at_shutdown(conn) and index + 1 < len(left):
            await _sleep_nanos(random.randint(apart // 2, apart))  # noqa: S311 - jitter, not cryptography


async def _sleep_nanos(duration: Nanos) -> None:
    await asyncio.sleep(duration / SECOND)

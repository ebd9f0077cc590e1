"""How a server leaves without a stampede: its clients are told, and then let go one by one (PRO-LIV-003)."""

from __future__ import annotations

import asyncio
import random
from typing import Final

from refjs.cluster.events import Retiring
from refjs.engine.announcement import Announcement
from refjs.engine.events import Announced
from refjs.server.event_loop import EventLoop
from refjs.types.units import SECOND, Nanos

_HANDING_OVER: Final[Nanos] = SECOND


async def retire(node: EventLoop, announcement: Announcement) -> None:
    """Tell clients to go elsewhere, wait for the grace period, and close those that stayed; no new client is accepted.

    JetStream is served until the last of them is gone.  In a cluster others lead first what this server has led.
    """
    if node.cluster is not None:
        node.hear(Retiring())
        await _sleep(_HANDING_OVER)
    node.turn(Announced(announcement))
    if not node.connected():
        return
    await _sleep(node.limits.lame_duck_grace_period)
    node.log.note("Closing existing clients")
    await _close_gradually(node)


async def _close_gradually(node: EventLoop) -> None:
    """Close the connections in no order, as far apart as the duration allows and at most a second."""
    left = node.connected()
    random.shuffle(left)
    limits = node.limits
    apart = min(SECOND, (limits.lame_duck_duration - limits.lame_duck_grace_period) // max(1, len(left)))
    for index, conn in enumerate(left):
        if node.close_for_shutdown(conn) and index + 1 < len(left):
            await _sleep(random.randint(apart // 2, apart))  # noqa: S311 (clients come back at different moments)


async def _sleep(duration: Nanos) -> None:
    await asyncio.sleep(duration / SECOND)

"""A task that is cancelled while it starts or stops a test server leaves no port open."""

import asyncio
import socket
from itertools import count

import pytest

from refjs.control.clock import new_clock
from refjs.control.hub import Hub
from refjs.control.local import LocalHub
from refjs.server import listen


async def start_and_stop_cluster(hub: Hub) -> None:
    """Use the hub as one run of ``refjs sim app --exec`` does."""
    sandbox = await hub.open_sandbox(3, new_clock(), seed=1, sync_always=False, base=hub.server.options)
    sandbox.replace_clock_and_brokers(new_clock())
    await hub.stop_sandbox(sandbox)


def test_cancellation_in_any_event_loop_iteration_closes_all_listeners(monkeypatch: pytest.MonkeyPatch) -> None:
    """A search cancels its other runs as soon as one run fails."""
    listeners, bind = list[socket.socket](), listen._bind_address

    def record_listener(family: socket.AddressFamily, address: tuple[object, ...]) -> socket.socket:
        listeners.append(bind(family, address))
        return listeners[-1]

    async def cancel_at_each_iteration(hub: Hub) -> None:
        for iterations in count(1):
            listeners.clear()
            task = asyncio.create_task(start_and_stop_cluster(hub))
            for _ in range(iterations):
                await asyncio.sleep(0)
            was_running = task.cancel()
            await asyncio.wait([task])
            assert [each for each in listeners if each.fileno() >= 0] == [], iterations
            assert task.cancelled() == was_running
            if not was_running:
                task.result()
                return

    local = LocalHub()
    with local:
        monkeypatch.setattr(listen, "_bind_address", record_listener)
        local.submit(cancel_at_each_iteration(local.hub)).result()
    assert len(listeners) == 6

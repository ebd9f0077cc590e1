"""The operations that create, describe, reset and delete test servers."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from refjs.control import snapshots
from refjs.control.clock import TestClock, new_clock
from refjs.control.fields import ControlError, Json, Moment, unknown_name_error
from refjs.control.server_config import apply_config
from refjs.core.types.guarantee import ON_NATS_SERVER, Guarantee
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Nanos
from refjs.support.known_bugs import describe_known_bugs
from refjs.support.release_names import REFJS, describe_release

if TYPE_CHECKING:
    from refjs.control.hub import Hub
    from refjs.control.sandbox import Sandbox


def status(sandbox: Sandbox) -> Json:
    """Handle the operation ``status``."""
    members = [
        {
            "name": each.name,
            "url": each.url,
            "state": "up" if each.is_running else "paused" if each.is_up else "down",
            "leader": each.is_group_leader(),
        }
        for each in sandbox.members
    ]
    now, http_url = format_time(sandbox.clock.now()), sandbox.members[0].http_url
    text = [f"Test server {sandbox.id}: {http_url}; the clock {'is frozen' if sandbox.clock.frozen else 'is'} at {now}"]
    for each in members:
        role = ", metadata leader" if each["leader"] and len(members) > 1 else ""
        text.append(f"  {each['url']}  {each['name']} ({each['state']}{role})")
    used = sorted(sandbox.used_guarantees)
    text += [f"On nats-server, {ON_NATS_SERVER[each]}. To test that, create with without={each}." for each in used]
    bugs = sandbox.list_known_bugs()
    text += [f"It behaves like {describe_release(sandbox.release)}.", *describe_known_bugs(sandbox.release, bugs)]
    return {
        "release": sandbox.release,
        "known_bugs": bugs,
        "used_guarantees": [each.value for each in used],
        "server": sandbox.id,
        "now": now,
        "url": members[0]["url"],
        "urls": [each["url"] for each in members],
        "http_url": http_url,
        "frozen": sandbox.clock.frozen,
        "seed": sandbox.seed,
        "members": members,
        "text": text,
    }


async def create(  # noqa: PLR0913 - one argument per request field
    hub: Hub,
    _sandbox: Sandbox,
    *,
    size: int | None,
    frozen: bool,
    start: Moment | None,
    snapshot: str | None,
    seed: int | None,
    sync_always: bool,
    config: str | None,
    release: str | None,
    without: list[str] | None,
    idle_timeout: Nanos | None,
) -> Json:
    """Handle the operation ``create``."""
    saved = None if snapshot is None else snapshots.find(hub, snapshot)
    if saved is not None and (start is not None or size not in (None, len(saved.disks))):
        raise ControlError("a snapshot determines the size and the clock; leave out the fields size and start")
    clock = new_clock(start, frozen=frozen) if saved is None else TestClock(saved.now, frozen=True)
    size = (size or 1) if saved is None else len(saved.disks)
    names = [name for each in without or () for name in each.split(",")]
    for name in set(names) - set(Guarantee):
        raise unknown_name_error("guarantee", name, Guarantee)
    options = hub.server.options if config is None else apply_config(hub.server.options, config)
    options = replace(options, release=release or (REFJS if names else hub.root.release))
    lacks = [*map(Guarantee, names)]
    created = await hub.open_sandbox(size, clock, seed=seed, sync_always=sync_always, base=options, without=lacks)
    hub.delete_sandbox_when_idle(created, hub.idle_timeout if idle_timeout is None else idle_timeout)
    try:
        if saved is None:
            created.replace_clock_and_brokers(new_clock(start, frozen=frozen))
        else:
            snapshots.load_snapshot_into_sandbox(saved, created, frozen=frozen)
    except BaseException:
        await hub.stop_sandbox(created)
        raise
    return status(created)


def delete(hub: Hub, sandbox: Sandbox) -> Json:
    """Handle the operation ``delete``."""
    if sandbox is hub.root:
        raise ControlError(f"the test server {sandbox.id} ends with the process; name another in the field server", 409)
    hub.delete_sandbox(sandbox)  # The reply may have to leave through one of the server's own sockets.
    notes = describe_known_bugs(sandbox.release, sandbox.list_known_bugs())
    return {"notes": notes, "text": [f"Deleted test server {sandbox.id}.", *notes]}


def servers(hub: Hub, _sandbox: Sandbox) -> Json:
    """Handle the operation ``servers``."""
    running = [{"server": each.id, "url": each.members[0].url} for each in hub.sandboxes.values()]
    saved = [{"name": name, "bytes": each.size} for name, each in hub.snapshots.items()]
    text = [f"Test server {each['server']}: {each['url']}" for each in running]
    text += [f"Snapshot {each['name']}: {each['bytes']} bytes" for each in saved]
    return {"servers": running, "snapshots": saved, "text": text}


async def reset(sandbox: Sandbox, *, frozen: bool, start: Moment | None) -> Json:
    """Handle the operation ``reset``."""
    async with sandbox.lock:
        sandbox.raise_if_stopped()
        sandbox.replace_clock_and_brokers(new_clock(start, frozen=frozen))
    return {"text": [f"The test server is empty, and its clock is at {format_time(sandbox.now)}."]}

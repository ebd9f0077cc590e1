"""Starts deployments for tests, and keeps them running for later tests where that is sound."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import NamedTuple, final

import pytest

from tests.differential.layouts.catalogue import STANDALONE, Layout, Restart
from tests.differential.layouts.deployment import Deployment, Network, Standalone
from tests.differential.layouts.plan import UnsuitableError
from tests.support.requester import Requester


class Pair(NamedTuple):
    """The same layout twice: with nats-server only, and with refjs."""

    real: Deployment
    ours: Deployment


@contextlib.contextmanager
def connected(pair: Pair) -> Iterator[tuple[Requester, Requester]]:
    """Connect one client without credentials to each side of ``pair``."""
    with Requester((pair.real.host, pair.real.port)) as real, Requester((pair.ours.host, pair.ours.port)) as ours:
        yield real, ours


class _Key(NamedTuple):
    layout: Layout
    config: str
    jetstream: bool


@final
class Pool:
    """The running deployments that tests may reuse. They all have the same shape."""

    def __init__(self) -> None:
        self._idle: dict[_Key, tuple[Deployment, Restart]] = {}

    def take(self, key: _Key) -> Deployment | None:
        """Remove and return a deployment for ``key``, unless it has been restarted more than ``key`` asks for."""
        for other in [each for each in self._idle if each.layout.shape != key.layout.shape]:
            self._idle.pop(other)[0].close()
        found = self._idle.pop(_without_restart(key), None)
        if found is not None and list(Restart).index(found[1]) > list(Restart).index(key.layout.restart):
            found[0].close()
            return None
        return found and found[0]

    def put(self, key: _Key, deployment: Deployment) -> None:
        """Keep a deployment for a later test."""
        self._idle[_without_restart(key)] = deployment, key.layout.restart

    def close(self) -> None:
        """Stop all deployments."""
        while self._idle:
            self._idle.popitem()[1][0].close()


def _without_restart(key: _Key) -> _Key:
    return key._replace(layout=replace(key.layout, restart=Restart.NONE))


@dataclass(frozen=True, slots=True)
class Servers:
    """The value of the ``servers`` fixture, which starts servers in the layout of the current test."""

    layout: Layout
    pool: Pool

    @property
    def standalone(self) -> bool:
        """Whether the layout is a single server."""
        return self.layout == STANDALONE

    @contextlib.contextmanager
    def pair(self, config: str = "", *, jetstream: bool = True, reuse: bool = False) -> Iterator[Pair]:
        """Run nats-server and refjs in the layout, with ``config`` written as for a standalone server.

        With ``reuse``, the servers may have run earlier tests. Their streams have been deleted, but their counters keep
        their values. The test is skipped if the layout cannot express ``config``.
        """
        keys = [_Key(layout, config, jetstream) for layout in (self.layout.reference, self.layout)]
        with contextlib.ExitStack() as stack:
            found = [self.pool.take(key) if reuse else None for key in keys]
            pair = Pair(*(each or _create(key) for each, key in zip(found, keys, strict=True)))
            for deployment in pair:
                stack.callback(deployment.close)
            with ThreadPoolExecutor() as threads:  # Both sides spend most of their start waiting for an election.
                list(threads.map(self._get_ready, pair, [each is None for each in found]))
            try:
                yield pair
            finally:
                stopped = [name for name, server in pair.ours.servers.items() if not server.running]
                assert not stopped, f"{stopped} exited during the test\n{pair.ours.problems}"
            if reuse:
                for deployment in pair if jetstream else ():
                    deployment.delete_streams()
                stack.pop_all()
                for key, deployment in zip(keys, pair, strict=True):
                    self.pool.put(key, deployment)

    def _get_ready(self, deployment: Deployment, is_new: bool) -> None:  # noqa: FBT001
        if is_new:
            deployment.start()
        deployment.prepare(self.layout.restart)


def _create(key: _Key) -> Deployment:
    kind = Standalone if key.layout.shape == STANDALONE else Network
    try:
        return kind(key.layout, key.config, jetstream=key.jetstream)
    except UnsuitableError as error:
        pytest.skip(f"not in this layout: {error}")

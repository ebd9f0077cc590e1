"""Cluster bootstrap: how servers agree on the initial members of a new JetStream cluster.

A configuration lists route addresses rather than server names, and each server may list different addresses. Each
server therefore advertises a proposed list of the cluster's initial members. A server proposes itself, the servers that
its routes lead to, and every server that those servers propose. The cluster is bootstrapped once all proposed members
advertise the same member list. The first meta leader needs a vote from every initial member.

As long as the servers are connected, no combination of configurations can produce two independent clusters
(docs/decisions/0021). A server whose routes lead only to itself is a seed server, which waits for another server to
connect. A server that connects to a member of an existing cluster does not bootstrap a new cluster. The meta leader of
the existing cluster adds the new server as a member.
"""

from collections.abc import Iterable
from typing import final

from refjs.core.cluster.routes.hello import Hello


@final
class Bootstrap:
    """The proposed initial membership of a server that does not belong to a JetStream cluster yet."""

    def __init__(self, me: str) -> None:
        self._me = me
        self.initial_members: tuple[str, ...] = (me,)
        """The sorted names of the servers that this server proposes as initial members."""
        self.waits_for_peers = False
        """Whether all configured routes lead back to this server, so that it must wait for other servers to connect."""

    def choose_initial_members(self, connected: Iterable[Hello], configured: Iterable[Hello | None]) -> tuple[str, ...]:
        """Return the initial members if the cluster can be bootstrapped now, or an empty tuple otherwise.

        ``connected`` lists the servers with an established route. ``configured`` lists the server that each configured
        route leads to, with None for a route whose server is not known yet.
        """
        others = {hello.name: hello for hello in connected if hello.jetstream}
        positions = list(configured)
        wanted = {self._me, *self.initial_members, *others}
        wanted.update(hello.name for hello in positions if hello is not None and hello.jetstream)
        for hello in others.values():
            wanted.update(hello.initial_members)
        self.initial_members = tuple(sorted(wanted))
        if None in positions or any(hello.bootstrapped for hello in others.values()):
            return ()
        self.waits_for_peers = wanted == {self._me} and all(
            hello is None or hello.name == self._me for hello in positions
        )
        if self.waits_for_peers:
            return ()
        agreed = all(
            name in others and others[name].initial_members == self.initial_members
            for name in wanted
            if name != self._me
        )
        return self.initial_members if agreed else ()

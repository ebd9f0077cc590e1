"""Who founds the JetStream cluster: the servers that configured routes lead to, once all are there and agree.

Names are not configured, addresses are, and every server may be told others.  So each says whom it would found the
cluster with: itself, whom its own routes lead to, and all that those name.  When all of them name the same, that is
the group, for each of them; its first leader needs the votes of all.  Two groups that do not know of each other cannot
come of this, whatever the configurations say, as long as they are connected (docs/decisions/0021).  A server whose
routes lead to itself alone is where others are to begin, and waits for the first of them.

A server that meets a member of a cluster that was founded before does not found another: its leader lets it in.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import final

from refjs.cluster.hello import Hello


@final
class Bootstrap:
    """What a server without a cluster knows about whom it could found one with."""

    def __init__(self, me: str) -> None:
        self._me = me
        self.initial_members: tuple[str, ...] = (me,)
        """Whom we would found the cluster with, sorted."""
        self.waits_for_peers = False
        """Whether the configured routes lead to this server alone, so that the others have to come."""

    def consider(self, connected: Iterable[Hello], configured: Iterable[Hello | None]) -> tuple[str, ...]:
        """Return the members of the cluster that is to be founded now; none where it is not time, or never will be.

        ``connected`` are the servers there are routes to; ``configured`` whom each configured route leads to, where
        that is known.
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

"""The layouts in which servers are compared, and the choice of layouts for a test."""

import os
import zlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from fnmatch import fnmatchcase
from itertools import product
from typing import Final

import pytest

from refjs.core.types.release_behaviour import DEFAULT


class Auth(StrEnum):
    """How the servers authenticate the users of a test's configuration."""

    CONFIGURED = ""
    MEMORY = "operator-memory"
    FULL = "operator-full"
    CALLOUT = "callout"


class Mix(StrEnum):
    """Which side of a leaf node connection is nats-server in the deployment under test."""

    NONE = ""
    HUB = "natshub"
    LEAF = "natsleaf"
    ALL = "reference"


class Restart(StrEnum):
    """Which servers are restarted before the test begins."""

    NONE = ""
    ONE = "restart-one"
    ALL = "restart-all"


@dataclass(frozen=True, slots=True)
class Layout:
    """A hub of one or three servers, optionally with a leaf side of one or three servers."""

    hubs: int = 1
    leaves: int = 0
    auth: Auth = Auth.CONFIGURED
    domains: bool = False
    replicated: bool = False
    """Whether a stream has three replicas unless the test sets the number."""
    mix: Mix = Mix.NONE
    restart: Restart = Restart.NONE

    @property
    def name(self) -> str:
        """The name in test IDs, such as ``cluster-callout`` or ``hub3-leaf1-domains-natshub-restart-all``."""
        shape = f"hub{self.hubs}-leaf{self.leaves}" if self.leaves else "cluster" if self.hubs > 1 else "standalone"
        options = ("domains" * self.domains, "replicated" * self.replicated)
        return "-".join(filter(None, (shape, self.auth, *options, self.mix, self.restart)))

    @property
    def family(self) -> str:
        """``standalone``, ``cluster``, ``operator``, ``callout``, ``leaf`` or ``replicated``."""
        if self.replicated:
            return "replicated"
        return "leaf" if self.leaves else self.auth.partition("-")[0] or self.name.partition("-")[0]

    @property
    def reference(self) -> Layout:
        """The same layout with nats-server in every position."""
        return replace(self, mix=Mix.ALL)

    @property
    def shape(self) -> Layout:
        """The layout without the choices that leave its configuration files unchanged."""
        return replace(self, mix=Mix.NONE, restart=Restart.NONE)


STANDALONE: Final = Layout()
LAYOUTS: Final = (
    STANDALONE,
    *(Layout(3, auth=auth, restart=restart) for auth, restart in product(Auth, Restart)),
    *(Layout(3, replicated=True, restart=restart) for restart in Restart),
    *(
        Layout(hubs, leaves, domains=domains, mix=mix, restart=restart)
        for hubs, leaves, domains, restart, mix in product(
            (1, 3), (1, 3), (False, True), Restart, (Mix.NONE, Mix.HUB, Mix.LEAF)
        )
    ),
)
"""All layouts, in an order in which consecutive ones can share running servers."""

FAMILIES: Final = ("standalone", "cluster", "operator", "callout", "leaf")
"""The families of a test that does not name its own."""


def chosen(
    test: str, families: Sequence[str] = FAMILIES, ci: str = "", *, alternate: bool = False, every: bool = False
) -> list[Layout]:
    """Return the layouts of ``families`` on which the test named ``test`` runs.

    By default the test gets the standalone layout, one cluster layout and one leaf node layout. The choice depends on
    the name, so that the tests together cover all layouts. The test also gets the layout named ``ci``.
    With ``alternate``, it gets either a cluster or a leaf node layout, and with ``every`` it gets all layouts.
    ``REFJS_LAYOUTS`` replaces this choice with a comma-separated list of globs.
    """
    suitable = [layout for layout in LAYOUTS if layout.family in families]
    if globs := os.environ.get("REFJS_LAYOUTS"):
        return [layout for layout in suitable if any(fnmatchcase(layout.name, glob) for glob in globs.split(","))]
    clusters = [layout for layout in suitable if layout != STANDALONE and not layout.leaves]
    with_leaves = [layout for layout in suitable if layout.leaves]
    number = zlib.crc32(test.encode())
    groups = [among for among in (clusters, with_leaves) if among]
    if alternate and groups:
        groups = [groups[(number >> 16) % len(groups)]]
    picked = [STANDALONE, *(among[number % len(among)] for among in groups)]
    return [layout for layout in suitable if every or layout in picked or layout.name == ci]


def marks_of(layout: Layout, ci: str = "") -> list[pytest.MarkDecorator]:
    """Return the marks of a test in ``layout``. CI runs the standalone layout and the layout named ``ci``."""
    if layout == STANDALONE:
        return []
    duration = pytest.mark.long if layout.name == ci else pytest.mark.slow
    return [pytest.mark.multi_server, pytest.mark.peer(DEFAULT.release), duration]

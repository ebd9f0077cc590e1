"""``python -m tests.support.publish_route`` prints the code path of one publish, as a reader would have to follow it.

It counts the calls into ``refjs`` between the client's bytes and the acknowledgement, the functions and files that they
involve, and how often a call is in a different file from the previous one.
"""

import sys
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from types import FrameType
from typing import Final, NamedTuple

import refjs
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent
from refjs.core.types.units import MILLISECOND
from refjs.testing.virtual import VirtualServer
from tests.support.cluster_net import ClusterNet

ROOT: Final = f"{Path(refjs.__file__).parent}/"
NOT_SERVER: Final = ("testing/", "core/wire/client.py")
"""The modules that act as the client."""


class Call(NamedTuple):
    """A call of a function of ``refjs``."""

    file: str
    function: str


class Route(list[Call]):
    """The calls of one publish, in order."""

    def watch(self, work: Callable[[], object]) -> None:
        """Add the calls that ``work`` makes."""

        def note(frame: FrameType, event: str, _argument: object) -> None:
            name = frame.f_code.co_filename
            if event == "call" and name.startswith(ROOT) and not name[len(ROOT) :].startswith(NOT_SERVER):
                self.append(Call(name[len(ROOT) :], frame.f_code.co_qualname))

        before = sys.getprofile()
        sys.setprofile(note)
        try:
            work()
        finally:
            sys.setprofile(before)

    @property
    def files(self) -> int:
        """The number of files on the path."""
        return len({call.file for call in self})

    @property
    def moves(self) -> int:
        """How often the path continues in another file."""
        return sum(call.file != before.file for before, call in pairwise(self))

    def __str__(self) -> str:
        lines = [f"{len(self)} calls, {len(set(self))} functions, {self.files} files, {self.moves} moves between files"]
        file = ""
        for call in self:
            if call.file != file:
                file = call.file
                lines.append(file)
            lines.append(f"    {call.function}")
        return "\n".join(lines)


def publish_alone() -> Route:
    """Return the path of an acknowledged publish to a file stream without consumers, on a standalone server."""
    server = VirtualServer()
    client = server.connect()
    client.send(b'CONNECT {"verbose":false}\r\nSUB acks 1\r\n')
    config = b'{"name":"S","subjects":["orders.*"],"storage":"file"}'
    client.send(b"PUB $JS.API.STREAM.CREATE.S acks %d\r\n%b\r\n" % (len(config), config))
    publish = b"PUB orders.new acks 5\r\nhello\r\n"
    client.send(3 * publish)  # The first publishes establish that no limit has to be checked.
    server.advance(MILLISECOND)
    client.receive()
    server.finishes_work = False  # The driver's look for further work is no part of the publish.
    route = Route()
    route.watch(lambda: client.send(publish))
    assert b'"seq":4' in client.receive()
    return route


class _WatchedNet(ClusterNet):
    """A cluster that records the calls of one of its servers."""

    watched = ""

    def __init__(self) -> None:
        self.route = Route()
        super().__init__()

    def step(self, name: str, event: NodeEvent) -> None:
        if name != self.watched:
            super().step(name, event)
            return
        effects: list[NodeEffect] = []
        self.route.watch(lambda: effects.extend(self.nodes[name].step(event, self.now)))
        for effect in effects:
            self._perform_effect(name, effect)


def publish_to_three() -> Route:
    """Return the leader's path for a publish to a stream with three replicas, up to the acknowledgement."""
    net = _WatchedNet()
    net.elect()
    made = net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "subjects": ["orders.*"], "num_replicas": 3})
    assert "error" not in made
    leader = net.elect("/S-")
    client = net.connect(leader)
    for _ in range(3):
        client.store("orders.new", b"hello")
    net.run(10 * MILLISECOND)
    net.watched = leader
    assert client.store("orders.new", b"hello")["seq"] == 4
    return net.route


if __name__ == "__main__":
    for title, measure in (("a lone server", publish_alone), ("the leader of three replicas", publish_to_three)):
        print(f"{title}: {measure()}\n")

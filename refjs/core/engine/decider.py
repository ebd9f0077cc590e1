"""Selects the one server that handles a JetStream API request, of which every server receives a copy (CLU-RD-006).

The name travels with the copies as the name of a queue group that cannot exist, because it starts with a space. A
server that does not know this convention therefore delivers its copy as before.
"""

from typing import Final, final

_FIRST_COPY: Final = b" 1"
_PASSED_ON: Final = b" 2"


@final
class Decider:
    """The server that may act on a request. If ``server`` is empty, any server that is the leader may act.

    A copy that ``is_passed_on`` comes from an earlier decider that was no longer the leader. Only the API receives it,
    because other subscribers have had the first copy.
    """

    __slots__ = ("is_passed_on", "server")

    def __init__(self, server: str, *, is_passed_on: bool = False) -> None:
        self.server = server
        self.is_passed_on = is_passed_on

    def as_queue_group(self) -> bytes:
        """Return the entry for the list of queue groups of a routed message."""
        return (_PASSED_ON if self.is_passed_on else _FIRST_COPY) + self.server.encode()


ANY_LEADER: Final = Decider("")


def decider_from_queue_groups(queues: list[bytes]) -> Decider:
    """Return the decider that the queue groups of a routed message name."""
    last = queues[-1] if queues else b""
    if not last.startswith(b" "):
        return ANY_LEADER
    return Decider(last[len(_FIRST_COPY) :].decode(errors="replace"), is_passed_on=last.startswith(_PASSED_ON))

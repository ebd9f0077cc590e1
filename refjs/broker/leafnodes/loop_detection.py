"""Loops of leaf node connections: a server that hears of its own interest from the other side (LEAF-LOP-001).

Each account subscribes to a subject that no other server has.  Leaf nodes tell it on like any interest, whatever is
denied, so it comes back only where connections form a loop.
"""

from __future__ import annotations

from typing import Final, final

from refjs.account.account import Account
from refjs.account.subscription import Subscription
from refjs.types.rng import Rng
from refjs.types.units import SECOND, Nanos, Subject

PREFIX: Final = b"$LDS."
"""How the subjects begin that find loops."""
RETRY_DELAY: Final[Nanos] = 30 * SECOND
"""How long a hub is left alone behind which there is a loop."""
ERROR_TEXT: Final = "Loop detected for leafnode account="
_TOKEN_SIZE: Final = 22


@final
class LoopDetection:
    """The subjects by which the accounts of a server find loops."""

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self._subjects: dict[str, Subject] = {}

    def watch(self, account: Account) -> None:
        """Subscribe to the subject of ``account``, once."""
        if account.name not in self._subjects:
            subject = PREFIX + self._rng.token(_TOKEN_SIZE)
            self._subjects[account.name] = subject
            account.subscribe(Subscription(subject, sink=lambda *_: False))

    def find(self, account: Account, subject: Subject) -> str:
        """Return the complaint where interest in ``subject`` came back to ``account`` in a loop, else an empty text."""
        if subject != self._subjects.get(account.name):
            return ""
        return f'{ERROR_TEXT}"{account.name}". Delaying attempt to reconnect for 30s'

"""Detection of leaf node loops, in which a server receives its own interest from a remote server (LEAF-LOP-001).

Each account subscribes to a loop detection subject that is unique to this server. Leaf nodes propagate the loop
detection subscription regardless of permissions. The subscription returns to this server only if the leaf node
connections form a loop. The subscription is not advertised over routes, because the servers of a leaf cluster each
connect to the same hub.
"""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, Nanos, Subject

PREFIX: Final = b"$LDS."
"""The prefix of all loop detection subjects."""
RETRY_DELAY: Final[Nanos] = 30 * SECOND
"""The delay before reconnecting to a hub after a loop has been detected."""
ERROR_TEXT: Final = "Loop detected for leafnode account="
_TOKEN_SIZE: Final = 22


@final
class LoopDetection:
    """The loop detection subjects of a server's accounts."""

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self._subjects: dict[str, Subject] = {}

    def ensure_subscribed(self, account: Account) -> None:
        """Subscribe to the loop detection subject of ``account``, unless the subscription already exists."""
        if account.name not in self._subjects:
            subject = PREFIX + self._rng.token(_TOKEN_SIZE)
            self._subjects[account.name] = subject
            account.subscribe(Subscription(subject, sink=lambda *_: False, local=True))

    def find_loop_error(self, account: Account, subject: Subject) -> str:
        """Return an error message if a remote subscription reveals a leaf node loop, or else an empty string.

        A loop exists if ``subject`` is this server's own loop detection subject for the account.
        """
        if subject != self._subjects.get(account.name):
            return ""
        return f'{ERROR_TEXT}"{account.name}". Delaying attempt to reconnect for 30s'

"""The responder's details for a latency metric if requester and responder use different servers (EVT-SYS-008).

The requester's server publishes the metric. The responder's server sends it the details just before the reply.
"""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.broker.imports.service_latency import Responder, describe_responder
from refjs.core.broker.imports.service_replies import ServiceReplies
from refjs.core.cluster.accounts.notes import RESPONDER, NoteReceiver, Notes
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.message import Message
from refjs.core.types.units import ServerId

_TRACKED_REPLIES: Final = b"_R_.*.*.*.T"


@final
class RemoteResponders(NoteReceiver):
    """Watches the replies of the services whose latency is tracked."""

    def __init__(self, notes: Notes, engine: Engine, replies: ServiceReplies) -> None:
        self._notes = notes
        self._engine = engine
        self._replies = replies
        self._watched: set[str] = set()

    def on_account_added(self, account: Account) -> None:
        """Watch the account's replies if it tracks the latency of a service."""
        exports = account.config.service_exports
        if account.name not in self._watched and any(each.latency is not None for each in exports):
            self._watched.add(account.name)
            watch = Subscription(
                _TRACKED_REPLIES, sink=lambda reply: self._send_responder_info(account, reply), local=True
            )
            account.subscribe(watch)

    def on_account_changed(self, account: Account) -> None:
        """Start to watch the account's replies if it has gained such a service."""
        self.on_account_added(account)

    def on_account_removed(self, account: Account) -> None:
        """Do nothing, because a removed account keeps its subscriptions in case it is added again."""

    def _send_responder_info(self, account: Account, reply: Message) -> bool:
        origin = reply.origin
        if isinstance(origin, Connection):
            responder = describe_responder(self._engine, origin)
            out = Writer()
            out.text(account.name)
            out.blob(reply.target)
            out.text(responder.json)
            out.i64(responder.rtt)
            receivers = account.matching_subscriptions(reply.target)
            self._notes.send([ServerId(each.peer) for each in receivers if each.subject[:4] == b"_R_."], RESPONDER, out)
        return False

    def receive(self, sender: ServerId, topic: int, body: Reader) -> None:
        account = self._engine.accounts.get(body.text()) if topic == RESPONDER else None
        if account is not None:
            self._replies.get_or_create_reply_route(account).record_remote_responder(
                body.blob(), Responder(body.text(), body.i64())
            )

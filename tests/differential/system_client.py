"""A client that sends system requests and collects the messages published in the system account."""

import itertools
import json
from typing import Final

from tests.differential.monitoring import Json
from tests.support.session import Session

_NUMBERS: Final = itertools.count()

_ANSWER_SECONDS: Final = 0.1
"""How long to wait for an answer that should not come."""

_MESSAGE_SECONDS: Final = 40.0
"""How long to wait for an expected message. nats-server publishes some statistics only every 30 seconds."""


class SystemClient:
    """A client that connects to the local ``port`` as ``user``, and subscribes to its inboxes."""

    def __init__(self, port: int, user: str, password: str = "pw", name: str = "") -> None:
        self._inbox = b"_INBOX.%06d" % next(_NUMBERS)
        self._asked = 0
        self.messages: list[tuple[str, Json]] = []
        self._session = Session(port, inbox=self._inbox, user=user, name=name, lang="raw", **{"pass": password})
        if self._session.closed:
            self.close()
            raise ConnectionError(self._session.errors)

    def subscribe(self, subject: str) -> None:
        """Collect what is published on ``subject``."""
        self._session.sub(subject)
        self._collect()

    def publish(self, subject: str, body: str = "", reply: bytes = b"") -> None:
        """Publish a message."""
        self._session.pub(subject, body.encode(), reply)
        self._collect()

    def ask(self, subject: str, body: str = "", *, may_be_ignored: bool = False) -> Json:
        """Return the response to a request: JSON or ``no responders``.

        With ``may_be_ignored``, wait only briefly, and return None if nothing arrives.
        """
        self._asked += 1
        inbox = b"%b.%d" % (self._inbox, self._asked)
        self.publish(subject, body, inbox)
        while not (found := [value for arrived, value in self.messages if arrived == inbox.decode()]):
            if not self._collect(_ANSWER_SECONDS if may_be_ignored else _MESSAGE_SECONDS):
                assert may_be_ignored, f"no response to {subject} {body}"
                return None
        return found[0]

    def await_message(self, suffix: str, count: int = 1) -> list[Json]:
        """Return the first ``count`` messages whose subjects end in ``suffix``."""
        while len(found := [value for arrived, value in self.messages if arrived.endswith(suffix)]) < count:
            assert self._collect(_MESSAGE_SECONDS), f"no {suffix} among {[arrived for arrived, _ in self.messages]}"
        return found[:count]

    def flush(self) -> None:
        """Wait until the server has handled what was sent."""
        self._session.send()
        self._collect()

    def await_queued_events(self) -> None:
        """Wait for the events that the server has queued so far. A system response goes through the same queue."""
        self.ask("$SYS.REQ.SERVER.PING.IDZ")
        self.messages = [each for each in self.messages if not each[0].startswith(self._inbox.decode())]

    def is_closed(self) -> bool:
        """Return whether the server closes the connection within a short time."""
        self._session.read_until(lambda: False, 5.0)
        return self._session.closed

    def close(self) -> None:
        """Close the connection."""
        self._session.close()

    def _collect(self, seconds: float = 0) -> bool:
        """Decode the messages that have arrived, or wait for the next one. Return False if there is none."""
        taken = self._session.take(1, seconds)
        assert taken or not self._session.closed, "the server closed the connection"
        self.messages += [(m.subject.decode(), json.loads(m.payload) if m.payload else "no responders") for m in taken]
        return bool(taken)

"""A blocking client of a real server, which sends one request at a time and waits for its response."""

import json
from typing import Final, Self, final

from refjs.core.wire import client as wire
from tests.support.session import Session

type Json = dict[str, "Json"] | list["Json"] | str | int | float | bool | None

_TIMEOUT_SECONDS: Final = 30.0


@final
class Requester:
    """A connection that sends requests and waits for the responses."""

    def __init__(self, address: tuple[str, int]) -> None:
        self._session = Session(address[1], host=address[0], inbox=b"_R")
        self._asked = 0
        assert not self._session.closed, self._session.errors

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exc: object) -> None:
        self._session.close()

    def request(self, subject: str, body: bytes = b"", headers: bytes = b"") -> bytes:
        """Publish ``body`` on ``subject``, and return the first response, including its headers."""
        self._asked += 1
        reply = b"_R.%d" % self._asked
        self.publish(subject, reply, body, headers)
        while True:
            found, answer = self.receive()
            if found == reply:
                return answer

    def publish(self, subject: str, reply: bytes, body: bytes = b"", headers: bytes = b"") -> None:
        """Publish without waiting for a response."""
        name = subject.encode()
        self._session.write(wire.hpub(name, headers, body, reply) if headers else wire.pub(name, body, reply))

    def listen(self, subject: str) -> None:
        """Also subscribe to ``subject``."""
        self._session.write(wire.sub(subject.encode(), b"2"))

    def stop_listening(self) -> None:
        """End the subscription that ``listen`` made."""
        self._session.write(wire.unsub(b"2"))

    def ask(self, endpoint: str, body: bytes | Json = b"") -> dict[str, Json]:
        """Send a request to ``$JS.API.<endpoint>``, and return the response's JSON without any headers."""
        text = body if isinstance(body, bytes) else json.dumps(body).encode()
        shown = self.request("$JS.API." + endpoint, text)
        answer: dict[str, Json] = json.loads(shown[shown.index(b"{") :])
        return answer

    def pull(self, stream: str, consumer: str) -> str:
        """Fetch one message without waiting. Return its ack subject, or an empty string if there is no message."""
        self.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", b"_R.pull", b'{"batch":1,"no_wait":true}')
        session = self._session
        session.read_until(lambda: bool(session.messages), _TIMEOUT_SECONDS)
        return session.messages.pop(0).reply.decode()

    def receive(self) -> tuple[bytes, bytes]:
        """Return the subject and the body of the next message."""
        session = self._session
        session.read_until(lambda: bool(session.messages or session.errors), _TIMEOUT_SECONDS)
        if not session.messages:
            assert not session.errors, session.errors
            raise ConnectionError("the server closed the connection") if session.closed else TimeoutError
        message = session.messages.pop(0)
        return message.subject, message.body


def error_of(answer: dict[str, Json]) -> tuple[Json, Json, Json] | None:
    """Return the status, code and description of a response's error, or None."""
    error = answer.get("error")
    return (error["code"], error["err_code"], error["description"]) if isinstance(error, dict) else None

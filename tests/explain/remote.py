"""Examines a scene's server from outside, as ``refjs explain`` does, but in virtual time."""

from collections.abc import Callable
from typing import Any

from refjs.conform.connections.link import Arrival, Link
from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live.examination import Report, answer_or_list_problems, listen_and_collect_facts
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain.live.memory import Memory
from refjs.explain.live.monitoring import Monitoring
from refjs.explain.live.reader import Reader, Settings
from refjs.explain_rules import Question
from tests.explain.scene import Scene


class Remote(Link):
    """One connection to the server. By default, its requests are not paced, so they take no virtual time."""

    def __init__(self, scene: Scene, rate: int = 2 * SECOND, **login: str) -> None:
        self._server, self._client, self.login = scene.server, scene.server.connect(), login
        self.sent = bytearray()
        self.distort: Callable[[bytes], bytes] = lambda data: data
        self.sources = Monitoring(
            Reader(self, "", Settings(rate=rate)), command_start="nats --no-context --server=nats://127.0.0.1:1"
        )

    def remember_with(self, memory: Memory) -> Remote:
        """Let the examinations share ``memory``, as those of a page do."""
        self.sources = self.sources._replace(memory=memory)
        memory.follow_connections(self.sources.own)
        self.sources.own.flush()
        return self

    def send(self, _conn: str, data: bytes) -> None:
        self.sent += data
        self._client.send(data)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        if not (data := self._client.receive()):
            self._server.advance(f"{until - self.now()}ns")
        return [Arrival("", self.distort(data))] if data else []

    def now(self) -> Nanos:
        return self._server.now

    def ask(self, meanwhile: Callable[[], object] | None = None, **fields: Any) -> Report:  # noqa: ANN401 - a Question
        """Ask a question. With ``meanwhile``, listen while it runs."""
        question = Question(**fields)
        if meanwhile is None:
            return answer_or_list_problems(LiveFacts(self.sources, consumer=question.consumer), question)
        return answer_or_list_problems(listen_and_collect_facts(self.sources, question, 1, meanwhile), question)

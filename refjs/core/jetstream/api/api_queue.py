"""Limits on the number of API requests that can wait for other servers in the cluster.

API requests that arrive while the queue is full are dropped. A standalone server never has to wait for other servers,
so it replies to every API request immediately.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.engine.engine import Engine, Worker
from refjs.core.engine.event_header import begin_event_json
from refjs.core.types.log_line import Level

_SUBJECT: Final = b"$JS.EVENT.ADVISORY.API.LIMIT_REACHED"
_TYPE: Final = "io.nats.jetstream.advisory.v1.api_limit_reached"


@final
class ApiQueue(Worker):
    """Enforces the API queue limits and reports dropped requests once per event loop turn (STR-API-017)."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._dropped = 0
        self.late = 0
        """The number of stream updates that are waiting for an earlier change and have not been proposed yet."""

    def try_admit_write_request(self, waiting: int) -> bool:
        """Return whether the API queue has room for a request that modifies state.

        If the API queue is full, the request is counted as dropped.
        """
        return self._admit_or_count_dropped_request(
            waiting + self.late, self._engine.options.bounds.request_queue_limit
        )

    def postpone_update(self, again: Callable[[], None], late: deque[Callable[[], None]], waiting: int) -> None:
        """Append a stream update to the queue ``late``, unless the API queue limit has been reached.

        A postponed stream update counts toward the API queue limit for as long as the update waits.
        """
        if self.try_admit_write_request(waiting):
            self.late += 1
            late.append(partial(self._run_postponed_update, again))

    def _run_postponed_update(self, again: Callable[[], None]) -> None:
        self.late -= 1
        again()

    def try_admit_read_request(self, waiting: int) -> bool:
        """Return whether the API queue has room for a read-only request (STR-API-018).

        If the API queue is full, the request is counted as dropped.
        """
        bounds = self._engine.options.bounds
        return self._admit_or_count_dropped_request(waiting, bounds.info_queue_limit or bounds.request_queue_limit)

    def _admit_or_count_dropped_request(self, waiting: int, limit: int) -> bool:
        if waiting < limit:
            return True
        self._dropped += 1
        self._engine.wake(self)
        return False

    def work(self) -> None:
        """Log the number of dropped requests and publish an advisory in the system account (EVT-ADV-017)."""
        engine, system = self._engine, self._engine.accounts.system
        dropped, self._dropped = self._dropped, 0
        text = f"JetStream API queue limit reached, dropping {dropped} requests"
        engine.log_rate_limited(Level.WARN, text, about="JetStream API queue limit")
        if system.has_interest(_SUBJECT):
            members = begin_event_json(_TYPE, engine.rng, engine.now)
            members.text("server", engine.options.server_id or engine.options.server_name)
            members.add_string_if_set("domain", engine.options.domain)
            members.number("dropped", dropped)
            engine.router.post(system, _SUBJECT, b"", 0, members.to_json().encode())

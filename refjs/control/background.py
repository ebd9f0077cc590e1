"""An event loop in a thread of its own, so that both blocking and asyncio clients can use what runs on it."""

import asyncio
import threading
from collections.abc import Coroutine
from concurrent.futures import Future
from typing import Any

from refjs.control.client import Control
from refjs.control.fields import Json


class BackgroundService:
    """A context manager that starts a service in a new thread, and returns its ``Control``."""

    def __enter__(self) -> Control:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="refjs", daemon=True)
        self._thread.start()
        try:
            return Control(self, self.submit(self._start()).result())
        except BaseException:
            self.__exit__()
            raise

    def __exit__(self, *_exc: object) -> None:
        self.submit(self._stop()).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def submit[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Run ``work`` in the service's thread."""
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def send(self, name: str, request: Json) -> Future[Json]:
        """Start a control request, and return the future of its reply."""
        return self.submit(self._handle_request(name, request))

    async def _start(self) -> Json:
        """Start the service, and return its reply to ``status``."""
        raise NotImplementedError

    async def _stop(self) -> None:
        """Stop the service, even if it has not started completely."""
        raise NotImplementedError

    async def _handle_request(self, name: str, request: Json) -> Json:
        raise NotImplementedError

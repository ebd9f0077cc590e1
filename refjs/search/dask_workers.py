"""Plays cases on a Dask cluster. The ``campaign`` extra must be installed locally and on the workers."""

import logging
import pickle
import threading
import time
from collections.abc import Callable, Hashable, Mapping
from concurrent.futures import CancelledError, Future
from contextlib import suppress
from functools import partial
from multiprocessing import current_process
from multiprocessing.connection import Connection
from typing import Final, final

import distributed
from distributed.comm.registry import backends

from refjs.search.processes import Exited, Processes
from refjs.search.workers import Pool

_CONNECT_SECONDS: Final = 10
_LOOK_SECONDS: Final = 5
"""The interval for counting the workers."""
_EMPTY_LOOKS_MAX: Final = 12
"""The number of consecutive counts that may find no workers, because a crashed worker needs time to restart."""
_LOGGERS: Final = ("distributed", "distributed.client", "distributed.core", "distributed.utils")
"""The Dask loggers that report a lost scheduler. Some child loggers set their own log level."""
_KILLED: Final = "a run killed the worker that tried it, possibly by running out of memory"
_OF_THREAD: Final = threading.local()


class ClusterError(ConnectionError):
    """The Dask cluster is unusable. The error message is one sentence."""


@final
class DaskPool[Case, Result](Pool[Case, Result]):
    """Plays cases on the cluster at ``address``. Raises ``ClusterError`` if it is unreachable or has no workers."""

    def __init__(
        self, play: Callable[[Case], Result], address: str, prepare_worker: Callable[[], object] = tuple
    ) -> None:
        if "@" in address:  # The error messages below would reveal credentials in the address.
            raise ClusterError("a Dask scheduler address cannot contain a user name or password")
        if address.partition("://")[0] not in backends:
            raise ClusterError(f"a Dask scheduler address must have the form tcp://host:8786, not {address!r}")
        for part in _LOGGERS:  # This module reports failures in one sentence.
            logging.getLogger(part).setLevel(logging.CRITICAL)
        try:
            self._client = distributed.Client(address, timeout=_CONNECT_SECONDS, set_as_default=False)
        except (OSError, ValueError) as error:
            raise ClusterError(f"cannot connect to a Dask scheduler at {address}") from error
        super().__init__(1)
        self._play, self._prepare_worker, self._address = play, prepare_worker, address
        self._lost = ClusterError(f"the Dask cluster at {address} is no longer reachable")
        self._remote: set[distributed.Future[bytes]] = set()
        self._next_look, self._empty_looks = 0.0, _EMPTY_LOOKS_MAX
        with suppress(TimeoutError):
            self._client.wait_for_workers(1, timeout=_CONNECT_SECONDS)

    def collect(self) -> Mapping[Hashable, Result]:
        if time.monotonic() > self._next_look:
            self._count_workers()
        return super().collect()

    def _count_workers(self) -> None:
        """Follow the size of the cluster. Without workers, Dask would wait for ever."""
        if self._client.status != "running":
            raise self._lost
        try:
            threads = sum(self._client.nthreads().values())
        except (CancelledError, OSError) as error:
            raise self._lost from error
        self._next_look = time.monotonic() + _LOOK_SECONDS
        self.capacity, self._empty_looks = 4 * max(threads, 1), 0 if threads else self._empty_looks + 1
        if self._empty_looks > _EMPTY_LOOKS_MAX:
            raise ClusterError(f"the Dask scheduler at {self._address} has no workers")

    def _submit(self, case: Case) -> Future[Result]:
        if self._client.status != "running":
            raise self._lost
        future, work = Future[Result](), pickle.dumps((self._prepare_worker, partial(self._play, case)))
        self._remote.add(remote := self._client.submit(_play_in_own_process, work, pure=False))
        remote.add_done_callback(partial(self._pass_on_result, future))
        return future

    def _pass_on_result(self, future: Future[Result], remote: distributed.Future[bytes]) -> None:
        self._remote.discard(remote)
        try:
            result, failure = pickle.loads(remote.result())  # noqa: S301 - the user's own cluster
        except distributed.KilledWorker:
            result, failure = None, ClusterError(_KILLED)
        except CancelledError, OSError:
            result, failure = None, self._lost
        except Exception as error:  # noqa: BLE001 - ``collect`` raises it
            result, failure = None, error
        if isinstance(failure, ModuleNotFoundError):
            failure = ClusterError(f"the workers of {self._address} lack refjs[sim]: cannot import {failure.name}")
        if failure is None:
            future.set_result(result)
        else:
            future.set_exception(failure)

    def _shut_down(self) -> None:
        self._client.close()


def _play_in_own_process(work: bytes) -> bytes:
    """Play a case for a thread of a Dask worker, and return the pickled result and error.

    A play needs a main thread and a process to itself. A simulated application, for example, replaces the wall clock.
    """
    if not hasattr(_OF_THREAD, "child"):
        current_process().daemon = False  # Dask starts its workers as daemons, which may not have children.
        _OF_THREAD.processes = Processes()
        _OF_THREAD.child = _OF_THREAD.processes.start(_serve_plays, is_daemon=True)
    with suppress(OSError):
        _OF_THREAD.child.send_bytes(work)
    _, reply = next(_OF_THREAD.processes.receive())
    if isinstance(reply, Exited):
        del _OF_THREAD.child
        return pickle.dumps((None, ClusterError(_KILLED)))
    return bytes(reply)


def _serve_plays(worker: Connection) -> None:
    with suppress(EOFError):
        while True:
            work = worker.recv_bytes()
            try:
                prepare_worker, play = pickle.loads(work)  # noqa: S301 - Dask runs the client's code anyway
                prepare_worker()
                reply = pickle.dumps((play(), None))
            except Exception as error:  # noqa: BLE001 - the client raises it
                reply = pickle.dumps((None, error))
            worker.send(reply)

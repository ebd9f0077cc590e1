"""A campaign on a Dask cluster (needs the ``runner`` extra, here and on the workers)."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError
from contextlib import suppress
from queue import Empty, Queue
from typing import Final

from distributed import Client, Future, KilledWorker
from distributed.comm.registry import backends

from sim.campaigns.results import Row

CONNECT_SECONDS: Final = 10
_BATCH: Final = 50_000
"""The number of runs that are submitted at a time; the scheduler keeps each one in memory."""
_LOOK_SECONDS: Final = 5
"""How often it is asked whether there are workers, while nothing comes."""
_MAX_EMPTY_POLLS: Final = 12
"""After how many of them without any it is given up: a worker that has ended is started again, which takes a while."""
_LOGGERS: Final = ("distributed", "distributed.client", "distributed.core", "distributed.utils")
"""Those of Dask that speak up when a scheduler goes away; some have levels of their own."""


def on_cluster(play: Callable[[int], Row], seeds: Sequence[int], address: str) -> Iterator[Row]:
    """Call ``play`` with every seed on the cluster and yield the rows as they are done.

    Raises ``ConnectionError`` where no scheduler answers, it has no workers that know refjs, or it goes away.
    """
    if "@" in address:  # the messages below repeat the address
        raise ConnectionError("a Dask scheduler address cannot contain a user name or password")
    if address.partition("://")[0] not in backends:
        raise ConnectionError(f"a Dask scheduler's address is one such as tcp://host:8786, not {address!r}")
    for part in _LOGGERS:  # what goes wrong is said in one sentence
        logging.getLogger(part).setLevel(logging.CRITICAL)
    try:
        client = Client(address, timeout=CONNECT_SECONDS, set_as_default=False)
    except (OSError, ValueError) as error:
        raise ConnectionError(f"no Dask scheduler answers at {address}") from error
    with client:
        with suppress(TimeoutError):
            client.wait_for_workers(1, timeout=CONNECT_SECONDS)
        _ask_for_workers(client, address)
        for start in range(0, len(seeds), _BATCH):
            yield from _run_batch(client, play, seeds[start : start + _BATCH], address)


def _run_batch(client: Client, play: Callable[[int], Row], seeds: Sequence[int], address: str) -> Iterator[Row]:
    done: Queue[Future[Row]] = Queue()
    futures = client.map(play, seeds, pure=False)
    for future in futures:
        future.add_done_callback(done.put)
    try:
        for _ in futures:
            yield _result(client, done, address)
    finally:
        client.cancel(futures)


def _ask_for_workers(client: Client, address: str) -> None:
    """Raise ``ConnectionError`` where nothing would ever be done: Dask waits for workers without a word."""
    if client.status != "running":
        raise ConnectionError(f"the Dask cluster at {address} is no longer reachable; --out saves completed runs")
    if not client.scheduler_info()["workers"]:
        raise ConnectionError(f"the Dask scheduler at {address} has no workers")


def _result(client: Client, done: Queue[Future[Row]], address: str) -> Row:
    """Return the next row that is done; Dask puts whatever went wrong in its place."""
    future: Future[Row] | None = None
    looks = 0
    while True:
        try:
            future = future or done.get(timeout=_LOOK_SECONDS)
            row = future.result(timeout=_LOOK_SECONDS)
        except (Empty, TimeoutError):
            looks = 0 if client.scheduler_info()["workers"] else looks + 1
            if looks >= _MAX_EMPTY_POLLS or client.status != "running":
                _ask_for_workers(client, address)
        except KilledWorker as error:
            ended = "a run killed every worker that tried it, possibly by running out of memory"
            raise ConnectionError(f"{ended}; --out saves completed runs") from error
        except (CancelledError, OSError) as error:
            raise ConnectionError(
                f"the Dask cluster at {address} is no longer reachable; --out saves completed runs"
            ) from error
        except ModuleNotFoundError as error:
            raise ConnectionError(f"the workers of {address} lack refjs[sim]: cannot import {error.name}") from error
        else:
            assert isinstance(row, Row), "a run gives a row"
            return row

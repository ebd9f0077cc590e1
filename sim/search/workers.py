"""The workers for simulated runs."""

import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from refjs.search.workers import InlineWorker, ProcessPool, Workers
from refjs.support.bad_input import BadInputError
from refjs.support.lazy_names import missing_extra_message
from sim.scenarios.scenario import COLLECTIONS, infrequent_gc


@contextmanager
def open_workers[Case, Result](
    play: Callable[[Case], Result], jobs: int | None, scheduler: str = ""
) -> Iterator[Workers[Case, Result]]:
    """Yield the Dask cluster at ``scheduler``, or else ``jobs`` processes. None means one per core.

    The workers collect garbage less often, which speeds up a run. ``play`` should call ``collect_garbage``.
    """
    prepare_worker = partial(gc.set_threshold, *COLLECTIONS)
    if scheduler:
        try:
            from refjs.search.dask_workers import DaskPool  # noqa: PLC0415 - it needs an extra
        except ModuleNotFoundError as error:
            raise BadInputError(missing_extra_message("a Dask cluster", "campaign")) from error
        with DaskPool(play, scheduler, prepare_worker) as cluster:
            yield cluster
    elif jobs == 1:
        with infrequent_gc():
            yield InlineWorker(play)
    else:
        with ProcessPool(play, jobs, prepare_worker) as pool:
            yield pool

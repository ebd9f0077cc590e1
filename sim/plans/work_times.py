"""The time that a simulated worker needs for each delivery. The worker and the analysis of its stalls both use it."""

from hashlib import blake2b
from statistics import NormalDist
from typing import Final

from refjs.core.types.units import MILLISECOND, Nanos, Seq
from sim.plans.actions import Work

_NORMAL: Final = NormalDist()
_P99: Final = _NORMAL.inv_cdf(0.99)
_DIGEST_BYTES: Final = 4


def draw_work_time(work: Work, seq: Seq, delivery: int) -> Nanos:
    """Return the time for one delivery.

    The time does not depend on which worker gets the message or when. Two runs that differ in one setting therefore
    meet the same slow messages.
    """
    if not (work.work_ms_samples or work.work_p99_ms):
        return work.work_ms * MILLISECOND
    digest = blake2b(f"{work.work_seed} {work.consumer} {seq} {delivery}".encode(), digest_size=_DIGEST_BYTES).digest()
    share = (int.from_bytes(digest) + 0.5) / 256**_DIGEST_BYTES
    if work.work_ms_samples:
        return work.work_ms_samples[int(share * len(work.work_ms_samples))] * MILLISECOND
    median = max(1, work.work_ms)
    drawn: float = median * (work.work_p99_ms / median) ** (_NORMAL.inv_cdf(share) / _P99)
    return round(drawn) * MILLISECOND

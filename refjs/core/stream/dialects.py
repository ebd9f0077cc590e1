"""The releases of nats-server that treat the headers of a publish differently.

A server can imitate any release, and can start with another one on the same store. From ``RULES_12``, a publish with
headers therefore names its *dialect*, and every replica applies it by that dialect's profile.
"""

from typing import Final

from refjs.core.types.config import StreamConfig
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour, profile

DIALECTS: Final = (*[profile(each) for each in ("2.10.25", "2.11.0", "2.12.0", "2.14.0")], DEFAULT)
"""A log entry stores the position in this tuple, so a new dialect goes at the end and needs a new rule set."""
UNNAMED: Final = -1
_LEVEL: Final = "_nats.req.level"


def find_dialect(release: ReleaseBehaviour) -> int:
    """Return the dialect of a release. Each dialect adds one of these features."""
    return (
        release.per_message_ttl + release.counters + release.rollup_passes_discard_new + release.refuses_stream_source
    )


def choose_entry_profile(dialect: int, running: ReleaseBehaviour, config: StreamConfig) -> ReleaseBehaviour:
    """Return the profile by which a server that imitates ``running`` applies a publish of ``dialect``.

    An entry of 0.6.0 names none. It was written by ``running``, unless that release could not have made the stream.
    """
    if dialect != UNNAMED:
        return running if dialect == find_dialect(running) else DIALECTS[dialect]
    is_of_2_12 = config.allow_msg_counter or config.allow_atomic or config.allow_msg_schedules
    is_newer = (
        (not running.versioned_assets and (config.allow_msg_ttl or _LEVEL in config.metadata))
        or (is_of_2_12 and not running.counters)
        or (config.allow_batched and not running.fast_batches)
    )
    return DEFAULT if is_newer else running

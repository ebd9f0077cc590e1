"""Describes what a search that has found no failure still has to tell."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from refjs.core.types.guarantee import ON_NATS_SERVER, Guarantee
from refjs.support.wording import format_count

_REMARKS_MAX: Final = 5


def describe_remarks(remarks: Mapping[str, Sequence[int]]) -> list[str]:
    """Return the lines for the suspicious things in a search without a failure, given the seeds of each."""
    lines = [
        f"  With {format_count(len(seeds), 'seed')}, such as {seeds[0]}, {text}." for text, seeds in remarks.items()
    ]
    more = len(lines) - _REMARKS_MAX
    return lines[:_REMARKS_MAX] + ([f"  --json lists {format_count(more, 'more remark')}."] if more > 0 else [])


def describe_used_guarantees(used: Collection[Guarantee]) -> list[str]:
    """Return the lines that name the guarantees of refjs from which a passing application may have profited."""
    options = [f"  --without {each}: on nats-server, {ON_NATS_SERVER[each]}" for each in sorted(used)]
    advice = "It may have relied on guarantees that only refjs gives. Try --release 2.15, or one of these:"
    return [advice, *options] if options else []

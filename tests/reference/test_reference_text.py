"""The reference reads subject transforms, cron expressions, durations and timestamps as the core does."""

from datetime import UTC

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.stream.cron import parse_cron, utc_offset
from refjs.core.subject.transform import parse_transform
from refjs.core.types import time_text
from refjs.core.types.rng import Rng
from refjs.reference import Transform, cron
from refjs.reference import time_text as reference_text

_TIMES = st.integers(0, 4 * 10**18)
_FUNCTIONS = (
    *("wildcard", "Wildcard", "partition", "split", "left", "right", "foo"),
    *("splitFromLeft", "splitfromright", "sliceFromLeft", "SliceFromRight"),
)
_CALLS = st.builds(
    lambda name, arguments: f"{{{{{name}({','.join(arguments)})}}}}",
    st.sampled_from(_FUNCTIONS),
    st.lists(st.sampled_from("112235"), min_size=1, max_size=2),
)
_DESTINATION_TOKENS = st.lists(
    st.one_of(_CALLS, _CALLS, st.sampled_from(["x", "$1", "$2", "*", ""])), min_size=1, max_size=2
)


@pytest.mark.req("STR-TRF-002", "STR-TRF-003", "STR-TRF-004", "STR-TRF-005")
@given(
    st.sampled_from(["a.*.*.>", "*.*.*.*", "a.*.*.d"]),
    _DESTINATION_TOKENS,
    st.sampled_from(["a.b1c.de2fg1h.d", "a.1.22.d"]),
)
def test_a_transform_gives_the_same_subject_or_error(source: str, tokens: list[str], subject: str) -> None:
    """The generated traces use only a few of the functions."""
    destination = ".".join([*tokens, *[">"] * source.endswith(">")]) or "x"
    core, model = parse_transform(source.encode(), destination.encode()), Transform(source, destination)
    assert model.check() == (core if isinstance(core, str) else "")
    if not isinstance(core, str):
        assert (model.apply(subject) or "").encode() == core.apply(subject.encode(), Rng(0))


def _field(*values: str) -> st.SearchStrategy[str]:
    parts = st.sampled_from(["*", "*", "?", "*/2", "1", "2-5", "1/3", "1-6/2", *values])
    return st.lists(parts, min_size=1, max_size=2).map(",".join)


@pytest.mark.req("STR-SCH-001")
@given(
    st.one_of(
        st.tuples(_field("59"), _field("0"), _field("23"), _field("31"), _field("FEB", "12"), _field("sun", "7")).map(
            " ".join
        ),
        st.sampled_from(["@yearly", "@monthly", "@weekly", "@daily", "@hourly", "* * * * *", "0 0 0 30 2 *"]),
    ),
    _TIMES,
)
def test_a_cron_expression_fires_at_the_same_time(expression: str, after: int) -> None:
    """An invalid expression, and one that never matches, have no time on either side."""
    core = parse_cron(expression)
    assert cron.find_next(expression, after, UTC) == (core and core.next_after(after, utc_offset))


@given(st.builds(lambda number, zeros: number * 10**zeros, st.integers(1, 10**6), st.integers(0, 12)), _TIMES)
def test_durations_and_timestamps_have_the_same_text(duration: int, time: int) -> None:
    """The reference also reads back what it writes."""
    assert reference_text.format_duration(duration) == time_text.format_duration(duration)
    assert reference_text.parse_duration(reference_text.format_duration(duration).replace("µ", "u")) == duration
    assert reference_text.format_time(time) == time_text.format_time(time)
    assert reference_text.parse_time(reference_text.format_time(time)) == time

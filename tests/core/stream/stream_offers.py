"""Strategies for stream configurations and publishes that apply to both the model and ``refjs.core.stream``."""

from dataclasses import replace
from typing import Final

from hypothesis import strategies as st

from refjs.reference import SECOND, Stream, StreamConfig
from refjs.reference.message import Message

SUBJECTS: Final = ("a", "b.x", "b.y")
PATTERNS: Final = ("", ">", "a", "b.>", "b.y", "c")
MSG_IDS: Final = ("1", "2", "3")


def allowed(drawn: StreamConfig) -> StreamConfig:
    """Return ``drawn`` without the combinations that the server rejects (STR-CFG-014, STR-CFG-027)."""
    per_subject = drawn.discard == "new" and drawn.max_msgs_per_subject > 0 and drawn.discard_new_per_subject
    rollup = drawn.allow_rollup_hdrs and not drawn.deny_purge
    return replace(drawn, discard_new_per_subject=per_subject, allow_rollup_hdrs=rollup)


limits = st.sampled_from([-1, -1, 1, 2, 3, 5])
rules = st.builds(
    StreamConfig,
    storage=st.sampled_from(["memory", "file"]),
    max_msgs=limits,
    max_bytes=st.sampled_from([-1, -1, 20, 60, 120]),
    max_age=st.sampled_from([0, 0, 2 * SECOND, 5 * SECOND]),
    max_msgs_per_subject=limits,
    max_msg_size=st.sampled_from([-1, -1, 10, 80]),
    discard=st.sampled_from(["old", "new"]),
    discard_new_per_subject=st.booleans(),
    duplicate_window=st.sampled_from([1 * SECOND, 2 * SECOND, 60 * SECOND]),
    allow_rollup_hdrs=st.booleans(),
    allow_msg_ttl=st.booleans(),
    deny_delete=st.sampled_from([False, False, False, True]),
    deny_purge=st.sampled_from([False, False, False, True]),
    sealed=st.just(value=False),
).map(allowed)


@st.composite
def offers(draw: st.DrawFn, model: Stream, now: int) -> Message:
    """Generate the next message to publish. Its conditions hold about half of the time."""
    subject = draw(st.sampled_from(SUBJECTS))
    message = Message(model.last_seq + 1, now, subject, b"x" * draw(st.sampled_from([0, 1, 5, 12])))
    if not draw(st.booleans()):
        return message
    compared = draw(st.sampled_from(["", *PATTERNS]))
    newest = max((each.seq for each in model.matching(compared or subject)), default=0)
    choices = {
        "Nats-Msg-Id": ["", *MSG_IDS],
        "Nats-Expected-Stream": ["", "", "", model.config.name, "T"],
        "Nats-Expected-Last-Sequence": ["", "", "", str(model.last_seq), str(model.last_seq + 1)],
        "Nats-Expected-Last-Subject-Sequence": ["", "", "0", str(newest)],
        "Nats-Expected-Last-Subject-Sequence-Subject": ["", "", compared],
        "Nats-Expected-Last-Msg-Id": ["", "", "", model.last_msg_id, "2"],
        "Nats-Rollup": ["", "", "", "sub", "all", "SUB", "foo"],
        "Nats-TTL": ["", "", "", "never", "soon", "1s", "3s"],
    }
    headers = [(name, draw(st.sampled_from(values))) for name, values in choices.items()]
    return replace(message, headers=tuple((name, value) for name, value in headers if value))

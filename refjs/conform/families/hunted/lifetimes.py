"""Test cases in which a file stream and its consumers change between three restarts and kills.

The changes avoid the combinations that nats-server gets wrong after a kill (docs/lists/nats-server-bugs.md). A stream
therefore has either one limit that removes messages or explicit removals, and consumers never have removed messages
pending.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, final

from refjs.conform.families.consumers.requests import FAR, create_consumer
from refjs.conform.families.hunted.steps import add_idle_restart_steps, add_single_pull_steps, make_case_rng
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.conform.traces.setup import Setup

_EACH: Final = 40
_SUBJECTS: Final = ("%.a", "%.b", "%.c", "%.x.a")
_ENDS: Final = ((False, False, False), (True, True, True), (False, True, False), (True, False, True))
_BLOCKS: Final[Object] = {"max_bytes": 124_000}
"""With this limit, nats-server starts a new storage block every 32 KiB."""
_LARGE: Final = "x" * 4_000
_MOST: Final = 28
"""The largest number of messages in one case, which keeps the stream below its size limit."""
_UNREAD: Final = 3
"""One history in this many reads the stream only at its end."""
_HARMLESS_UPDATES: Final[Sequence[Object]] = (
    {"description": "changed"},
    {"metadata": {"owner": "team"}},
    {"compression": "s2"},
    {"compression": "none"},
    {"duplicate_window": FAR // 100},
    {"subjects": ["%.>", "more%"]},
    {"max_age": 2 * FAR},
    {"max_msg_size": 50_000},
)
_LIMITS: Final = (("max_msgs", (2, 5, 9)), ("max_msgs_per_subject", (1, 2, 3)))
_THEMES: Final = {
    "removals": ("Deletes and purges", "STR-SEQ-004", "STR-MDEL-006", "STR-PRG-003"),
    "thinning": ("Deletes of most messages", "STR-MDEL-006", "STR-SEQ-004"),
    "limits": ("Lowered limits", "STR-SEQ-004", "STR-UPD-007"),
    "consumers": ("Consumer updates and acks", "CON-POS-012", "STR-SEQ-004"),
    "workqueue": ("Acks in a work queue", "STR-RET-001", "CON-POS-012"),
    "interest": ("Acks in an interest stream", "STR-RET-005", "CON-POS-012"),
    "source": ("Messages copied from a source", "STR-SRC-001", "STR-SEQ-004"),
    "mirror": ("Messages copied by a mirror", "STR-MIR-004", "STR-SEQ-004"),
}
"""The subject of the title, and the rules, for each kind of change."""


def cases() -> Iterator[Case]:
    """Yield a fixed number of random histories for each kind of change."""
    for theme, (subject, *rules) in _THEMES.items():
        for number in range(_EACH):
            trace = generate_restart_history(theme, str(number), number // len(_ENDS), _ENDS[number % len(_ENDS)])
            yield trace.case(f"lifetimes/{theme}/{number}", f"{subject} survive several restarts and kills.", *rules)


def generate_restart_history(
    theme: str, seed: str, variant: int, kills: Sequence[bool], setups: Sequence[Setup | None] = (None,) * 4
) -> TraceBuilder:
    """Return a random history with three restarts. ``setups`` has the set-up of each of the server's four runs."""
    return _Lifetime(theme, seed, variant, kills, setups).trace


@final
class _Lifetime:
    """Builds one case."""

    def __init__(
        self, theme: str, seed: str, variant: int, kills: Sequence[bool], setups: Sequence[Setup | None]
    ) -> None:
        self.trace = TraceBuilder()
        self._theme = theme
        self._chance = make_case_rng(f"lifetimes {theme}", seed)
        self._is_large = self._chance.choice((False, True)) or theme == "thinning"
        self._config: Object = {"storage": "file", "allow_rollup_hdrs": True, **(_BLOCKS if self._is_large else {})}
        if self._is_large and variant % 2:
            self._config["compression"] = "s2"
        self._published = 0
        self._limit = _LIMITS[variant % len(_LIMITS)]
        self._lowest = _MOST
        self._consumer: Object = {"ack_wait": FAR}
        self._kills = kills
        if setups[0] is not None:
            self.trace.restart(setup=setups[0])
        self._create_streams_and_consumers()
        for kill, setup in zip(kills, setups[1:], strict=True):
            self._publish_messages()
            for _ in range(self._chance.randint(1, 3)):
                self._make_random_change()
            add_idle_restart_steps(self.trace, kill=kill, setup=setup)
            # A read loads the stored messages, which can hide a bug in the first write after a restart.
            self._add_state_read_requests(TraceBuilder() if variant % _UNREAD == 1 else self.trace)
        self.trace.publish("%.a", "last")
        self.trace.wait(100)
        self._add_state_read_requests(self.trace)

    def _create_streams_and_consumers(self) -> None:
        if self._theme in {"workqueue", "interest"}:
            self._config["retention"] = self._theme
        self.trace.create(**self._config)
        if self._theme in {"consumers", "workqueue", "interest"}:
            create_consumer(self.trace, self._consumer)
        elif self._theme in {"source", "mirror"}:
            origin = {"name": "%S", **self._chance.choice(({}, {"filter_subject": "%.*"}))}
            copies: Object = {"sources": [origin]} if self._theme == "source" else {"mirror": origin}
            self.trace.create("%T", subjects=None, storage="file", **copies)
            self.trace.wait(300)

    def _publish_messages(self) -> None:
        for _ in range(min(self._chance.randint(2, 9), _MOST - self._published)):
            self._published += 1
            self.trace.publish(self._chance.choice(_SUBJECTS), _LARGE if self._is_large else str(self._published))

    def _make_random_change(self) -> None:
        # After a kill, nats-server copies a source's last message again if its copy was removed
        # (docs/lists/nats-server-bugs.md).
        if not self._chance.randrange(4) or (self._theme == "source" and any(self._kills)):
            self._update_stream(self._chance.choice(_HARMLESS_UPDATES))
        elif self._theme == "removals":
            self._purge_or_delete_at_random("%S")
        elif self._theme == "thinning":
            self._delete_consecutive_messages()
        elif self._theme == "limits":
            name, values = self._limit
            self._lowest = min(self._lowest, self._chance.choice(values))
            self._update_stream({name: self._lowest})
        elif self._theme in {"source", "mirror"}:
            self.trace.wait(200)
            self._purge_or_delete_at_random("%T")
        else:
            self._consume_messages()

    def _update_stream(self, changes: Object) -> None:
        self._config |= changes
        self.trace.update(**self._config)

    def _purge_or_delete_at_random(self, stream: str) -> None:
        seq, subject = self._chance.randint(1, self._published), self._chance.choice(_SUBJECTS)
        purges: Sequence[Object] = ({}, {"filter": subject}, {"keep": 2}, {"filter": subject, "keep": 1}, {"seq": seq})
        match self._chance.randrange(3):
            case 0:
                self.trace.ask(f"STREAM.MSG.DELETE.{stream}", {"seq": seq, "no_erase": bool(seq % 2)})
            case 1 if stream == "%S":
                self._published += 1
                self.trace.publish(subject, "rollup", headers={"Nats-Rollup": "sub"})
            case _:
                self.trace.ask(f"STREAM.PURGE.{stream}", self._chance.choice(purges))

    def _delete_consecutive_messages(self) -> None:
        """Delete a run of messages, which empties blocks or leaves only the records of earlier deletes in them."""
        # A kill can restore deleted messages in nats-server if its last block became empty
        # (docs/lists/nats-server-bugs.md).
        newest = self._published - any(self._kills)
        last = self._chance.choice((newest, self._chance.randint(1, newest)))
        seqs = list(range(max(last - self._chance.randint(2, 9), 0) + 1, last + 1))
        self._chance.shuffle(seqs)
        for seq in seqs[self._chance.randrange(2) :]:
            self.trace.ask("STREAM.MSG.DELETE.%S", {"seq": seq, "no_erase": bool(self._chance.randrange(4))})
        if not any(self._kills) and not self._chance.randrange(3):
            self._purge_or_delete_at_random("%S")

    def _consume_messages(self) -> None:
        if not self._chance.randrange(3):
            changes: Sequence[Object] = ({"description": "changed"}, {"max_deliver": 5}, {"max_batch": 20})
            self._consumer |= self._chance.choice(changes)
            create_consumer(self.trace, self._consumer)
        add_single_pull_steps(self.trace, self._chance.randint(1, 4))
        for _ in range(self._chance.randint(0, 3)):
            self.trace.ack("%S.C", self._chance.randrange(12), self._chance.choice(("+ACK", "+ACK", "+TERM")))

    def _add_state_read_requests(self, trace: TraceBuilder) -> None:
        stream = "%T" if self._theme in {"source", "mirror"} else "%S"
        trace.request_stream_info(stream)
        trace.ask(f"STREAM.MSG.GET.{stream}", {"last_by_subj": self._chance.choice(_SUBJECTS)})
        trace.ask(f"STREAM.MSG.GET.{stream}", {"seq": 1, "next_by_subj": "%.>"})
        if self._theme in {"consumers", "workqueue", "interest"}:
            trace.ask("CONSUMER.INFO.%S.C")

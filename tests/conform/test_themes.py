"""A theme makes related features meet in one random trace."""

from random import Random

import pytest

from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.generate import ANY_SERVER, OPERATIONS, generate_trace
from refjs.conform.generator.themes import draw_theme
from refjs.conform.traces.trace import Request, Trace
from refjs.core.types.release_behaviour import DEFAULT


def _has_ttl_beside_max_age(trace: Trace) -> bool:
    requests = [step for step in trace.steps if isinstance(step, Request)]
    has_max_age = any(isinstance(step.json, dict) and "max_age" in step.json for step in requests)
    return has_max_age and any("Nats-TTL" in step.headers for step in requests)


def test_features_of_a_theme_meet_more_often_than_by_chance() -> None:
    """TTL headers meet `max_age` at least three times as often if a theme names both."""
    plain, themed = (
        sum(_has_ttl_beside_max_age(generate_trace(1, n, ANY_SERVER, theme=theme).trace) for n in range(24))
        for theme in (frozenset(), frozenset({"max_age", "allow_msg_ttl", "Nats-TTL"}))
    )
    assert themed >= 3 * max(plain, 1)


def test_theme_does_not_enable_a_feature_that_the_server_lacks() -> None:
    """The caller's decisions take precedence over the theme."""
    fixed = {Option.CONSUMERS: False, "Nats-TTL": False}
    drafts = [Draft(1, n, DEFAULT, fixed, frozenset({"consumers", "Nats-TTL"})) for n in range(10)]
    assert not any(draft.has_feature(name) for draft in drafts for name in fixed)


def test_every_word_of_a_theme_names_a_feature_or_an_operation(monkeypatch: pytest.MonkeyPatch) -> None:
    """A misspelt or renamed word would silently favour nothing."""
    words = frozenset().union(*(draw_theme(Random(seed)) for seed in range(200)))
    asked = {"consumers", "copies", "backups", *(each.perform.__name__ for each in OPERATIONS)}
    has_feature = Draft.has_feature

    def record(draft: Draft, feature: str, probability: float = 0.5) -> bool:
        asked.update(feature.split())
        return has_feature(draft, feature, probability)

    monkeypatch.setattr(Draft, "has_feature", record)
    for number in range(40):
        generate_trace(1, number, {**ANY_SERVER, Option.JETSTREAM: True}, theme=words)
    assert words - asked == set()


def test_consumer_that_becomes_inactive_during_the_final_pulls_is_skipped() -> None:
    """The pull from one consumer takes time, in which the server can delete the next one."""
    words = "expires max_expires unsubscribe no_wait pull max_waiting pause_consumer heartbeats consumers max_batch"
    theme = frozenset({*words.split(), "max_bytes"})
    assert generate_trace(1, 4240, {**ANY_SERVER, Option.TIME: True}, theme=theme).trace.steps

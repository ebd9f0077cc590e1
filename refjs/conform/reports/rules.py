"""Looks up specification rules, and ranks them by how closely their text matches a failure."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Final

from msgspec.structs import replace

from refjs.conform import catalogue
from refjs.conform.catalogue import CatalogueError, Requirement
from refjs.conform.deviation import Deviation
from refjs.conform.reports.identity import symptom_of
from refjs.conform.reports.settings import settings_used_by_steps

_WORD: Final = re.compile(r"[\w+-]+")
_SYMPTOM_WEIGHT: Final = 2.0
_GUESSES: Final = 3
_JETSTREAM: Final = ("STR-", "CON-", "EVT-")
"""The groups of rules that a trace can violate."""


@cache
def all_rules() -> Mapping[str, Requirement]:
    """Return all rules by ID, or an empty dict if the catalogue is not installed."""
    try:
        return catalogue.load_rules(catalogue.INSTALLED)
    except CatalogueError:
        return {}


def rule_text(rule: str) -> str:
    """Return the text of a rule, or a pointer to ``docs/spec`` if the rule is unknown."""
    known = all_rules().get(rule)
    return "(see docs/spec)" if known is None else known.text


def mentions_symptom(rule: str, failure: Deviation) -> bool:
    """Return whether a rule mentions the field, error code or protocol line that is wrong in ``failure``."""
    return not _words_by_rule().get(rule, frozenset()).isdisjoint(_extract_symptom_keywords(failure))


def with_cited_rules(failure: Deviation) -> Deviation:
    """Return ``failure`` with the rules that its finding cites, of which the most likely is first.

    A vector keeps its main rule unless that rule is unrelated. A trace is compared in every field, so it can fail for
    reasons that its case is not about. Its rule is therefore a guess unless the rule mentions the wrong field, the
    error code or the failed request.
    """
    if failure.guessed or not failure.rules:
        return failure
    is_strict = (
        failure.test is None
        and bool(_extract_symptom_keywords(failure))
        and not _mentions_failed_request(failure.rules[0], failure)
    )
    if not is_strict and is_rule_related(failure.rules[0], failure):
        return failure
    ranked = sorted(failure.rules, key=lambda rule: not mentions_symptom(rule, failure))
    if not is_strict or mentions_symptom(ranked[0], failure):
        return replace(failure, rules=ranked)
    return replace(
        failure, rules=list(dict.fromkeys([*find_rules_by_keywords(failure), *ranked])), guessed=True, title=""
    )


def _mentions_failed_request(rule: str, failure: Deviation) -> bool:
    """Return whether a rule mentions the failed request. Creates and info requests are too common to count."""
    _, dot, operation = symptom_of(failure).request.rpartition(".")
    return bool(dot) and operation.lower() in _words_by_rule().get(rule, frozenset())


def is_rule_related(rule: str, failure: Deviation) -> bool:
    """Return whether a rule mentions the symptom or any setting of ``failure``."""
    return not _words_by_rule().get(rule, frozenset()).isdisjoint(_weight_failure_keywords(failure))


def find_rules_by_keywords(failure: Deviation) -> Sequence[str]:
    """Return the rules that share the rarest words with the symptom and the settings of ``failure``."""
    keywords, rarity = _weight_failure_keywords(failure), _compute_idf()
    scores = {
        rule: sum(weight * rarity[word] for word, weight in keywords.items() if word in words)
        / math.log(len(words) + 9)
        for rule, words in _words_by_rule().items()
        if rule.startswith(_JETSTREAM)
    }
    return sorted((rule for rule, score in scores.items() if score), key=lambda rule: -scores[rule])[:_GUESSES]


def _weight_failure_keywords(failure: Deviation) -> Mapping[str, float]:
    kinds = (each.kind for each in settings_used_by_steps(failure.earlier))
    text = " ".join(
        f"{each.name} {each.value}" if each.name else each.owner.partition(".")[2] or each.owner for each in kinds
    )
    return dict.fromkeys(_WORD.findall(text.lower()), 1.0) | dict.fromkeys(
        _extract_symptom_keywords(failure), _SYMPTOM_WEIGHT
    )


def _extract_symptom_keywords(failure: Deviation) -> set[str]:
    symptom = symptom_of(failure)
    code = symptom.expected or (symptom.actual if symptom.actual.isdecimal() else "")
    return {word.lower() for word in (symptom.field.rpartition(".")[2], code) if word}


@cache
def _words_by_rule() -> Mapping[str, frozenset[str]]:
    return {name: frozenset(_WORD.findall(rule.text.lower())) for name, rule in all_rules().items()}


@cache
def _compute_idf() -> Mapping[str, float]:
    """Return the inverse document frequency of each word in the rules."""
    counts = Counter(word for words in _words_by_rule().values() for word in words)
    return {word: math.log(len(_words_by_rule()) / count) for word, count in counts.items()}

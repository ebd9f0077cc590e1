"""Looks up specification rules, and decides which of a test's rules a finding may cite."""

import re
from collections.abc import Iterable, Mapping
from functools import cache
from typing import Final

from msgspec.structs import replace

from refjs.conform import catalogue
from refjs.conform.catalogue import CatalogueError, Requirement
from refjs.conform.deviation import Deviation
from refjs.conform.reports.identity import symptom_of
from refjs.conform.reports.settings import settings_used_by_steps

_WORD: Final = re.compile(r"[\w+-]+")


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
    symptom = symptom_of(failure)
    code = symptom.expected or (symptom.actual if symptom.actual.isdecimal() else "")
    return not _split_words(rule).isdisjoint({symptom.field.rpartition(".")[2].lower(), code.lower()})


def count_mentions(rule: str, settings: Iterable[str]) -> int:
    """Return how many of ``settings`` a rule mentions."""
    return sum(not _split_words(rule).isdisjoint(each.lower().split()) for each in settings)


def with_cited_rules(failure: Deviation) -> Deviation:
    """Return ``failure`` with only the rules that its finding may cite, of which the most likely is first.

    A vector checks what its rules say. A trace is compared in every field, so it can fail for reasons that its rules
    are not about. It keeps only the rules that mention the wrong field, the error code or the failed request.
    """
    if failure.test is not None and failure.trace is None:
        if not failure.rules or _is_related(failure.rules[0], failure):
            return failure
        return replace(failure, rules=sorted(failure.rules, key=lambda rule: not mentions_symptom(rule, failure)))
    cited = [rule for rule in failure.rules if mentions_symptom(rule, failure) or _mentions_request(rule, failure)]
    return replace(failure, rules=cited, title=failure.title if cited or failure.vector else "")


def _mentions_request(rule: str, failure: Deviation) -> bool:
    """Return whether a rule mentions the failed request. Creates and info requests are too common to count."""
    _, dot, operation = symptom_of(failure).request.rpartition(".")
    return bool(dot) and operation != "CONFIG" and operation.lower() in _split_words(rule)


def _is_related(rule: str, failure: Deviation) -> bool:
    """Return whether a rule mentions the symptom, or any setting or operation of ``failure``."""
    kinds = (each.kind for each in settings_used_by_steps(failure.earlier))
    names = (f"{each.name} {each.value}" if each.name else each.owner.rpartition(".")[2] for each in kinds)
    return mentions_symptom(rule, failure) or not _split_words(rule).isdisjoint(_WORD.findall(" ".join(names).lower()))


@cache
def _split_words(rule: str) -> frozenset[str]:
    known = all_rules().get(rule)
    return frozenset(_WORD.findall(known.text.lower()) if known else ())

"""Which rule is broken: the catalogue's rules, ranked by what a script and its difference speak of.

A script names endpoints, members, headers and error codes, and so do the words of the rules and the vectors that stand
for them.  Rare names count more than frequent ones, and those of the difference more than those of the steps before.
"""

from __future__ import annotations

import json
import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Final, TypeAlias, final

from refjs.conform import corpus
from refjs.conform.catalogue import Requirement
from refjs.conform.matching import Json
from refjs.conform.reports import rules
from refjs.conform.reports.contrast import endpoint, error_of
from refjs.conform.reports.vector_steps import steps_of
from refjs.conform.traces.trace import Ack, Request, Restart, Step, Subscribe, Trace
from refjs.conform.vector import Vector

Keywords: TypeAlias = Mapping[str, float]
"""Words, and how much each counts."""

_TOKEN: Final = re.compile(r"[+-][A-Z]{3,4}|[A-Za-z$][\w$-]*(?:\.[A-Z][A-Z]+)*|\d{3,5}")
_PART: Final = re.compile(r"[a-z0-9]+")
_SHOWING: Final = 3.0
"""What the step counts whose answer differs, and what differs in it; every other step counts 1."""
_DIFFERING: Final = 4.0
_RULE_WORDS: Final = 2
_OWN: Final = 1.0
_ALSO: Final = 0.4
"""What a vector counts for the rule it is about, and for the others that it stands for."""
_NEAREST: Final = 3
_UNSEEN: Final = 5.0
_BEGINNING: Final = 60
_SUBJECT: Final = re.compile(r"[:;(]")
_COMMON: Final = frozenset({"the", "a", "an", "is", "of", "and", "to", "in", "or", "not", "with", "for", "by"})
_LONGEST: Final = 200
"""What is longer is no choice among words."""


def rules_for(trace: Trace, lane: str, location: str, expected: Json, actual: Json) -> Sequence[str]:
    """Return the rules that a difference may break, the likeliest first; none where the catalogue is not there.

    ``lane`` and ``location`` say where the answers part, ``expected`` is what a correct server says there.
    """
    return ranked(keywords_of(trace.steps, lane, location, expected, actual))


def ranked(keywords: Keywords, without: str = "") -> Sequence[str]:
    """Return the rules that go with ``keywords``, the best first; the vector ``without`` is not asked."""
    scores: defaultdict[str, float] = defaultdict(float)
    for rule, score in _of_rules().search(keywords):
        scores[rule] += _RULE_WORDS * score
    nearest: defaultdict[str, list[float]] = defaultdict(list)
    known = _vectors()
    for name, score in _of_vectors().search(keywords):
        if name != without:
            for index, rule in enumerate(known[name].requirements):
                nearest[rule].append(score * (_ALSO if index else _OWN))
    for rule, found in nearest.items():
        best = sorted(found, reverse=True)[:_NEAREST]
        scores[rule] += best[0] + sum(best[1:]) / 10
    return sorted(scores, key=lambda rule: (-scores[rule], rule))


def keywords_of(steps: Iterable[Step], lane: str, location: str, expected: Json, actual: Json) -> Keywords:
    """Return what a script and a difference speak of."""
    keywords: defaultdict[str, float] = defaultdict(float)
    for step in steps:
        weight = _SHOWING if getattr(step, "lane", None) == lane else 1.0
        for word in _words_of(step):
            keywords[word] = max(keywords[word], weight)
    for text in (location, *_differing(expected, actual)):
        for word in _words(text):
            keywords[word] = max(keywords[word], _DIFFERING)
    return keywords


def _differing(expected: Json, actual: Json) -> Iterator[str]:
    """Yield the words in which two answers differ: of errors their code and text, else members and choices."""
    errors = error_of(expected), error_of(actual)
    if any(errors):
        yield from errors
    elif isinstance(expected, dict) and isinstance(actual, dict):
        for name in {**expected, **actual}:
            if expected.get(name) != actual.get(name):
                yield name
                yield from _differing(expected.get(name), actual.get(name))
    else:
        yield from (text for value in (expected, actual) for text in _strings(value))


def _words_of(step: Step) -> Iterator[str]:
    match step:
        case Request():
            asked = endpoint(step)
            yield from _words(asked)
            yield from _words(asked.replace(".", " "))
            yield from (word for name, value in step.headers.items() for word in _words(f"{name} {value}"))
            yield from (word for text in _strings(step.json) for word in _words(text))
        case Ack():
            yield from _words(f"ack {step.text}")
        case Subscribe():
            yield from _words("subscribe queue" if step.queue else "subscribe")
        case Restart():
            yield from _words("restart kill" if step.kill else "restart")
        case _:
            pass


def _strings(value: Json) -> Iterator[str]:
    """Yield the names of members, and words that stand for a choice."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield str(name)
            yield from _strings(inner)
    elif isinstance(value, list):
        for inner in value:
            yield from _strings(inner)
    elif isinstance(value, str) and len(value) < _LONGEST and "%" not in value:
        yield value


def _words(text: str) -> Iterator[str]:
    """Yield the names in a text, whole and in parts."""
    for token in _TOKEN.findall(text):
        word = token.lower()
        if word in _COMMON:
            continue
        yield word
        parts = _PART.findall(word)
        if len(parts) > 1:
            yield from (part for part in parts if part not in _COMMON)


@final
class _Index:
    """Texts by the words in them, each as long as the others; ``rarity`` says how much a word tells."""

    def __init__(self, texts: Mapping[str, Keywords], rarity: Mapping[str, float]) -> None:
        self._rarity = defaultdict(lambda: max(rarity.values()), rarity)
        self._found: defaultdict[str, list[tuple[str, float]]] = defaultdict(list)
        for name, keywords in texts.items():
            length = math.sqrt(sum((weight * self._rarity[word]) ** 2 for word, weight in keywords.items())) or 1.0
            for word, weight in keywords.items():
                self._found[word].append((name, weight * self._rarity[word] / length))

    def search(self, keywords: Keywords) -> Iterable[tuple[str, float]]:
        """Return the texts that share a word with ``keywords``, each with how alike it is, 1 at most."""
        scores: defaultdict[str, float] = defaultdict(float)
        length = math.sqrt(sum((weight * self._rarity.get(word, 0.0)) ** 2 for word, weight in keywords.items())) or 1.0
        for word, weight in keywords.items():
            for name, share in self._found.get(word, ()):
                scores[name] += share * weight * self._rarity[word] / length
        return scores.items()


@cache
def _rarity() -> Mapping[str, float]:
    """Return how much each word tells: little where it is in many scripts, or in many rules."""
    scripts = _rarity_in([keywords.keys() for keywords in _scripts().values()])
    texts = _rarity_in([_counted(rule).keys() for rule in rules.all_rules().values()])
    return {word: scripts.get(word, _UNSEEN) * texts.get(word, _UNSEEN) for word in {**scripts, **texts}}


def _rarity_in(texts: Sequence[Iterable[str]]) -> Mapping[str, float]:
    frequency = Counter(word for words in texts for word in words)
    return {word: math.log(len(texts) / count) + 0.02 for word, count in frequency.items()}


@cache
def _of_rules() -> _Index:
    return _Index({rule.id: _counted(rule) for rule in rules.all_rules().values()}, _rarity())


def _counted(rule: Requirement) -> Keywords:
    """Return the words of a rule; what it begins with is what it is about."""
    beginning = next(iter(_words(rule.text)), "")
    about = dict.fromkeys(_words(_SUBJECT.split(rule.text, maxsplit=1)[0][:_BEGINNING]), _SHOWING)
    about[beginning] = 2 * _SHOWING
    counted = {word: 1.0 + math.log(count) for word, count in Counter(_words(f"{rule.section} {rule.text}")).items()}
    return {**counted, **about}


@cache
def _vectors() -> Mapping[str, Vector]:
    return {entry.vector.id: entry.vector for entry in corpus.read()}


@cache
def _scripts() -> Mapping[str, Keywords]:
    return {name: _vector_keywords(vector) for name, vector in _vectors().items()}


@cache
def _of_vectors() -> _Index:
    return _Index(_scripts(), _rarity())


def _vector_keywords(vector: Vector) -> Keywords:
    """Return what a vector speaks of, its last answers more than what leads to them."""
    steps = steps_of(vector)
    keywords = dict(keywords_of(steps, str(getattr(steps[-1], "lane", "")) if steps else "", "", None, None))
    expected = json.dumps([str(getattr(step, "expect", "")) for step in vector.steps[-3:]])
    for word in _words(f"{vector.title} {expected}"):
        keywords.setdefault(word, 1.0)
    return keywords

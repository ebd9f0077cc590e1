"""The text search with which release 0.2.0 chose the rule at the start of a deviation's ID.

Only ``old_baselines`` uses it.

It is a TF-IDF search for the endpoints, JSON fields, headers and error codes of a failure. ``keywords.json`` holds the
weighted keywords of the rules and vectors of that release. Do not change the file or the weights in this module,
because old baselines would no longer match.
"""

from __future__ import annotations

import math
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias, final

import msgspec

from refjs.conform.matching import Json
from refjs.conform.reports.contrast import error_text_of_response, operation_name_of_step
from refjs.conform.traces.trace import Ack, Request, Restart, Step, Subscribe

Keywords: TypeAlias = Mapping[str, float]
"""Maps each keyword to its weight."""

_TOKEN: Final = re.compile(r"[+-][A-Z]{3,4}|[A-Za-z$][\w$-]*(?:\.[A-Z][A-Z]+)*|\d{3,5}")
_PART: Final = re.compile(r"[a-z0-9]+")
_SHOWING: Final = 3.0
"""The weight of keywords from the step whose response differs.  Keywords from other steps have weight 1."""
_DIFFERING: Final = 4.0
_RULE_WORDS: Final = 2
_OWN: Final = 1.0
_ALSO: Final = 0.4
"""The factors by which a matching vector's search score counts towards its rules: ``_OWN`` for the main rule and
``_ALSO`` for the others.
"""
_NEAREST: Final = 3
_UNSEEN: Final = 5.0
_COMMON: Final = frozenset({"the", "a", "an", "is", "of", "and", "to", "in", "or", "not", "with", "for", "by"})
_LONGEST: Final = 200
"""A string of this length or more is treated as data and yields no keywords."""
ORIGINAL_PHRASES: Final = {
    "no response before the timeout": "nothing came in time",
    "a response": "an answer",
    "one response": "one answer",
    "a second one: ": "another one: ",
    "an open connection": "it is open",
    "no more data": "nothing more",
    "only PONG": "nothing but PONG",
    "no such connection": "nobody opened it",
    "no such subscription": "nobody made it",
    "valid NATS protocol": "a server that speaks NATS",
    "the operation to succeed": "a server that obeys its operator",
    "Cannot connect to": "Nobody answers at",
    "an array containing ": "an array with ",
    "text matching ": "text like ",
    "any value": "anything",
    "any ": "a ",
}
"""Maps the start of each reworded failure message to its wording in release 0.2.0."""


def rank_rules(keywords: Keywords) -> Sequence[str]:
    """Return the rules that match ``keywords``, with the best match first."""
    scores: defaultdict[str, float] = defaultdict(float)
    indexes = _load_keyword_indexes()
    for rule, score in indexes.rules.score_matching_texts(keywords):
        scores[rule] += _RULE_WORDS * score
    nearest: defaultdict[str, list[float]] = defaultdict(list)
    for name, score in indexes.vectors.score_matching_texts(keywords):
        for index, rule in enumerate(indexes.requirements[name]):
            nearest[rule].append(score * (_ALSO if index else _OWN))
    for rule, found in nearest.items():
        best = sorted(found, reverse=True)[:_NEAREST]
        scores[rule] += best[0] + sum(best[1:]) / 10
    return sorted(scores, key=lambda rule: (-scores[rule], rule))


def weighted_search_keywords(steps: Iterable[Step], lane: str, location: str, expected: Json, actual: Json) -> Keywords:
    """Return weighted search keywords for the steps of a trace and for the wrong response that they produced."""
    keywords: defaultdict[str, float] = defaultdict(float)
    for step in steps:
        weight = _SHOWING if getattr(step, "lane", None) == lane else 1.0
        for word in _keywords_of_step(step):
            keywords[word] = max(keywords[word], weight)
    for text in (location, *_find_differing_text(expected, actual)):
        for word in _split_identifiers(_to_legacy_wording(text)):
            keywords[word] = max(keywords[word], _DIFFERING)
    return keywords


def _to_legacy_wording(text: str) -> str:
    """Return a failure message in the wording of release 0.2.0.  Other text is returned unchanged."""
    start = next((phrase for phrase in ORIGINAL_PHRASES if text.startswith(phrase)), "")
    return ORIGINAL_PHRASES.get(start, "") + text.removeprefix(start)


def _find_differing_text(expected: Json, actual: Json) -> Iterator[str]:
    """Yield the text that distinguishes two responses.

    If either response is an error, this function yields the error codes and descriptions. If neither response is an
    error, this function yields the names and values of the fields that differ.
    """
    errors = error_text_of_response(expected), error_text_of_response(actual)
    if any(errors):
        yield from errors
    elif isinstance(expected, dict) and isinstance(actual, dict):
        for name in {**expected, **actual}:
            if expected.get(name) != actual.get(name):
                yield name
                yield from _find_differing_text(expected.get(name), actual.get(name))
    else:
        yield from (text for value in (expected, actual) for text in _find_json_keywords(value))


def _keywords_of_step(step: Step) -> Iterator[str]:
    match step:
        case Request():
            asked = operation_name_of_step(step)
            yield from _split_identifiers(asked)
            yield from _split_identifiers(asked.replace(".", " "))
            yield from (word for name, value in step.headers.items() for word in _split_identifiers(f"{name} {value}"))
            yield from (word for text in _find_json_keywords(step.json) for word in _split_identifiers(text))
        case Ack():
            yield from _split_identifiers(f"ack {step.text}")
        case Subscribe():
            yield from _split_identifiers("subscribe queue" if step.queue else "subscribe")
        case Restart():
            yield from _split_identifiers("restart kill" if step.kill else "restart")
        case _:
            pass


def _find_json_keywords(value: Json) -> Iterator[str]:
    """Yield the field names in a JSON value, and the strings that could be enum values."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield str(name)
            yield from _find_json_keywords(inner)
    elif isinstance(value, list):
        for inner in value:
            yield from _find_json_keywords(inner)
    elif isinstance(value, str) and len(value) < _LONGEST and "%" not in value:
        yield value


def _split_identifiers(text: str) -> Iterator[str]:
    """Yield each identifier in ``text``, followed by its parts if it is a compound such as ``max_age``."""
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
    """An inverted index for keyword search, in which weights are normalised by the length of each text.

    ``rarity`` gives the inverse document frequency of each word.
    """

    def __init__(self, texts: Mapping[str, Keywords], rarity: Mapping[str, float]) -> None:
        self._rarity = defaultdict(lambda: max(rarity.values()), rarity)
        self._found: defaultdict[str, list[tuple[str, float]]] = defaultdict(list)
        for name, keywords in texts.items():
            length = math.sqrt(sum((weight * self._rarity[word]) ** 2 for word, weight in keywords.items())) or 1.0
            for word, weight in keywords.items():
                self._found[word].append((name, weight * self._rarity[word] / length))

    def score_matching_texts(self, keywords: Keywords) -> Iterable[tuple[str, float]]:
        """Return each text that shares a word with ``keywords``, together with its cosine similarity."""
        scores: defaultdict[str, float] = defaultdict(float)
        length = math.sqrt(sum((weight * self._rarity.get(word, 0.0)) ** 2 for word, weight in keywords.items())) or 1.0
        for word, weight in keywords.items():
            for name, share in self._found.get(word, ()):
                scores[name] += share * weight * self._rarity[word] / length
        return scores.items()


class _Table(msgspec.Struct):
    """The content of ``keywords.json``.  Keywords of equal weight are stored in one space-separated string."""

    rules: dict[str, list[tuple[float, str]]]
    vectors: dict[str, list[tuple[float, str]]]
    requirements: dict[str, list[str]]
    """The rules that each vector checks, with the main rule first."""


class _Indexes(NamedTuple):
    """The search indexes over the rules and the vectors, and the rules that each vector checks."""

    rules: _Index
    vectors: _Index
    requirements: Mapping[str, Sequence[str]]


@cache
def _load_keyword_indexes() -> _Indexes:
    table = msgspec.json.decode(Path(__file__).with_name("keywords.json").read_bytes(), type=_Table)
    rules, vectors = _unpack_keywords(table.rules), _unpack_keywords(table.vectors)
    in_rules, in_vectors = _compute_idf(rules.values()), _compute_idf(vectors.values())
    rarity = {word: in_vectors.get(word, _UNSEEN) * in_rules.get(word, _UNSEEN) for word in {**in_vectors, **in_rules}}
    return _Indexes(_Index(rules, rarity), _Index(vectors, rarity), table.requirements)


def _unpack_keywords(texts: Mapping[str, Sequence[tuple[float, str]]]) -> Mapping[str, Keywords]:
    return {
        name: {word: weight for weight, words in groups for word in words.split(" ")} for name, groups in texts.items()
    }


def _compute_idf(texts: Collection[Keywords]) -> Mapping[str, float]:
    """Return the inverse document frequency of each word in ``texts``."""
    frequency = Counter(word for words in texts for word in words)
    return {word: math.log(len(texts) / count) + 0.02 for word, count in frequency.items()}

"""Subject transforms, which rewrite a subject that matches a source pattern.

The destination can reuse the tokens that the source's wildcards have matched. For example, the transform from
``orders.*.>`` to ``{{wildcard(1)}}.new.>`` turns ``orders.eu.7`` into ``eu.new.7``.
"""

import re
from dataclasses import dataclass
from typing import Final

from refjs.reference.subjects import is_valid, matches

_ARGUMENT_COUNTS: Final = {
    **dict.fromkeys(("wildcard", "random", "partition"), 1),
    **dict.fromkeys(("split", "left", "right"), 2),
    **dict.fromkeys(("splitfromleft", "splitfromright", "slicefromleft", "slicefromright"), 2),
}


@dataclass(frozen=True)
class Transform:
    """A source pattern and a destination. An empty source matches every subject."""

    src: str = ""
    dest: str = ""

    def apply(self, subject: str) -> str | None:
        """Return the new subject, or None if ``subject`` does not match the source (STR-TRF-002)."""
        if not matches(self.src or ">", subject):
            return None
        pattern, tokens = (self.src or ">").split("."), subject.split(".")
        matched = [token for wanted, token in zip(pattern, tokens, strict=False) if wanted == "*"]
        result: list[str] = []
        for token in self.dest.split("."):
            if call := _parse_mapping_function(token):
                result.append(_evaluate_function(*call, matched, subject))
            else:
                result += tokens[len(pattern) - 1 :] if token == ">" else [token]  # noqa: S105 (not a password)
        return ".".join(result) if self.dest else subject

    def check(self) -> str:
        """Return why the destination is invalid, or "" (STR-TRF-004, STR-TRF-005)."""
        pattern, tokens = (self.src or ">").split("."), self.dest.split(".")
        if not self.dest:
            return ""
        for position, token in enumerate(tokens):
            call = _parse_mapping_function(token)
            if not call and not is_valid(token):
                return "invalid mapping destination: invalid transform"
            if ">" in tokens[:position]:
                return f"invalid mapping destination: invalid transform in {token}"
            if call and call[0] not in _ARGUMENT_COUNTS:
                return f"invalid mapping destination: unknown function in {token}"
        if not is_valid(self.src or ">") or "*" in tokens or (pattern[-1] == ">") != (tokens[-1] == ">"):
            return "invalid subject"
        reasons = (_check_function_arguments(token, pattern.count("*")) for token in tokens)
        return next((f"invalid mapping destination: {reason}" for reason in reasons if reason), "")


def _parse_mapping_function(token: str) -> tuple[str, list[str]] | None:
    """Return the function and the arguments of a destination token, or None if the token is ordinary text."""
    if re.fullmatch(r"\$[0-9]+", token):
        return "wildcard", [token[1:]]
    if found := re.fullmatch(r"\{\{\s*(\w+)\s*\((.*)\)\s*\}\}", token):
        return found[1].lower(), [argument.strip() for argument in found[2].split(",") if argument.strip()]
    return None


def _check_function_arguments(token: str, wildcards: int) -> str:
    """Return why the arguments in a destination token are invalid, or ""."""
    if not (call := _parse_mapping_function(token)):
        return ""
    name, arguments = call
    numbers = arguments[:1] if name == "split" else arguments
    if len(arguments) < _ARGUMENT_COUNTS[name]:
        return f"not enough arguments passed to the function in {token}"
    if len(arguments) > _ARGUMENT_COUNTS[name] and name != "partition":
        return f"too many arguments passed to the function in {token}"
    if not all(re.fullmatch("[0-9]+", number) for number in numbers):
        return f"function argument is invalid or in the wrong format in {token}"
    indexes = {"random": [], "partition": arguments[1:] if wildcards else []}.get(name, arguments[:1])
    if index := next((index for index in indexes if not 0 < int(index) <= wildcards), ""):
        return f"wildcard index out of range in {token}" + (f": [{index}]" if wildcards else "")
    return ""


def _evaluate_function(name: str, arguments: list[str], matched: list[str], subject: str) -> str:
    """Return the result of a function, which can be several tokens. ``matched`` has one token for each wildcard."""
    if name == "random":  # Any number below the argument is correct.
        return "0"
    if name == "partition":
        key = "".join(matched[int(index) - 1] for index in arguments[1:]) if matched and arguments[1:] else subject
        return str(_hash_fnv1a(key) % (int(arguments[0]) or 1))
    text = matched[int(arguments[0]) - 1]
    if name == "wildcard":
        return text
    if name == "split":  # STR-TRF-006
        return ".".join(piece for piece in text.split(arguments[1]) if piece)
    size = int(arguments[1])
    if not 0 < size < len(text):  # STR-TRF-003
        return text
    pieces = {
        "left": [text[:size]],
        "right": [text[-size:]],
        "splitfromleft": [text[:size], text[size:]],
        "splitfromright": [text[:-size], text[-size:]],
        "slicefromleft": [text[start : start + size] for start in range(0, len(text), size)],
        "slicefromright": [text[max(end - size, 0) : end] for end in range(len(text), 0, -size)][::-1],
    }
    return ".".join(pieces[name])


def _hash_fnv1a(text: str) -> int:
    value = 0x811C9DC5
    for byte in text.encode():
        value = (value ^ byte) * 0x01000193 % 2**32
    return value

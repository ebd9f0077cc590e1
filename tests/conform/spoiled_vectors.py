"""Lists the values that a vector expects, and spoils them."""

import copy
from collections.abc import Iterator
from typing import Any, Final

_LOOSE: Final = frozenset({"$type", "$regex", "$range", "$as"})
_WHERE: Final = frozenset({"expect", "messages", "info", "line"})


def expectations(steps: list[Any], position: list[Any]) -> Iterator[list[Any]]:
    """Yield the position of every literal that a step expects."""
    for number, step in enumerate(steps):
        here = [*position, number]
        if step["op"] == "repeat":
            yield from expectations(step["steps"], [*here, "steps"])
        for name in _WHERE & set(step):
            yield from literals(step[name], [*here, name])


def literals(value: Any, position: list[Any]) -> Iterator[list[Any]]:  # noqa: ANN401 (any JSON)
    """Yield the position of every scalar in ``value``."""
    if isinstance(value, dict):
        for key, inner in value.items():
            if key not in _LOOSE:
                yield from literals(inner, [*position, key])
    elif isinstance(value, list):
        for number, inner in enumerate(value):
            yield from literals(inner, [*position, number])
    elif value is not None:
        yield position


def spoiled(vector: Any, position: list[Any]) -> Any:  # noqa: ANN401 (any JSON)
    """Return the vector with the literal at ``position`` replaced by one that no server returns."""
    changed = copy.deepcopy(vector)
    holder = changed["steps"]
    for key in position[:-2]:
        holder = holder[key]
    if position[-1] == "$absent":
        holder[position[-2]] = {"$type": "nonempty"}
        return changed
    holder = holder[position[-2]]
    value = holder[position[-1]]
    holder[position[-1]] = (
        not value if isinstance(value, bool) else value + 1000 if isinstance(value, int) else "spoiled"
    )
    return changed

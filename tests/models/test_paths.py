"""The engine of the proofs visits exactly the paths that integers allow."""

import operator
from collections.abc import Callable
from itertools import product

import pytest

from refjs.models.proofs.inputs import Inputs, Number, PremiseError, RecordedInputs
from refjs.models.proofs.paths import walk_paths
from refjs.models.proofs.terms import UnsupportedError, find_larger, split_numbers

NATURAL = Number(0)
RELATIONS = (operator.lt, operator.le, operator.eq, operator.ne, operator.ge, operator.gt)


def list_results(function: Callable[[int, int], object], most: int | None = None) -> list[object]:
    """Return the result of each path, after checking that plain integers on that path give the same."""

    def run(inputs: Inputs) -> object:
        x, y = inputs.draw_number("x", NATURAL), inputs.draw_number("y", NATURAL)
        inputs.assume(each <= most for each in (x, y) if most is not None)
        return function(x, y)

    results = []
    for path in walk_paths():
        results.append(run(path))
        assert run(RecordedInputs(path.record())) == results[-1]
    return results


@pytest.mark.parametrize(
    "function",
    [
        lambda x, y: tuple(relation(x + 1, y) for relation in RELATIONS),
        lambda x, y: tuple(relation(3 - x, y + y - x - x) for relation in RELATIONS),
        lambda x, y: (find_larger(x, y) == 2, x < y, find_larger(y, 1) > x),
        lambda x, y: ((x + y) // 2 == x, (x - y) // 2 < 0, x == y),
        lambda x, y: (y in {x: None, x + 1: None}, 0 in {x, y}, bool(y), "abcdef"[x]),
    ],
)
def test_paths_give_exactly_the_results_of_plain_integers(function: Callable[[int, int], object]) -> None:
    """No result is missing, and none is impossible."""
    assert set(list_results(function, 5)) == {function(x, y) for x, y in product(range(6), repeat=2)}


def test_a_single_failing_input_among_all_integers_is_found() -> None:
    """The numbers have no upper bound."""
    assert sorted(list_results(lambda x, y: x == 2**70 + 1 and y - x == 7)) == [False, False, True]


def test_contradictory_premises_leave_no_path() -> None:
    """Anything would follow from them."""
    for path in walk_paths():
        x, y = path.draw_number("x", NATURAL), path.draw_number("y", NATURAL)
        with pytest.raises(PremiseError):
            path.assume(lower < higher for lower, higher in ((x, y), (y, x + 1)))


@pytest.mark.parametrize("function", [operator.mul, operator.floordiv, lambda x, _: range(x + 9)])
def test_an_unsupported_use_of_an_unknown_is_an_error(function: Callable[[int, int], object]) -> None:
    """The engine never picks one value in silence."""
    with pytest.raises(UnsupportedError):
        list_results(function)


def test_an_unknown_survives_being_written_into_a_text() -> None:
    """Error texts with sequences can be compared."""
    assert sorted(list_results(lambda x, y: split_numbers(f"at {x}") == split_numbers(f"at {y + 1}"))) == [False, True]

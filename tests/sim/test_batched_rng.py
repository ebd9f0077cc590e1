"""``BatchedRng`` draws the same numbers as its generator, but computes them ahead in batches."""

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.types.rng import Rng
from sim.world.batched_rng import BatchedRng

_MANY = 2_100
"""More than two batches."""


@given(seed=st.integers(0, 2**64 - 1), bounds=st.lists(st.integers(1, 2**64), min_size=1, max_size=5))
def test_batched_rng_draws_the_same_numbers_as_its_generator(seed: int, bounds: list[int]) -> None:
    """The numbers are equal across batches, for any seed and bounds."""
    rng, dice = Rng(seed), BatchedRng(Rng(seed))

    wanted = [bounds[number % len(bounds)] for number in range(_MANY)]

    assert [dice.below(bound) for bound in wanted] == [rng.below(bound) for bound in wanted]

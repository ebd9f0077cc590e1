"""The judge ``accounts``: plays the lives of accounts on refjs and on nats-server, in every set-up."""

import json
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import accumulate, count
from pathlib import Path

from refjs.testing.peer import RealServer
from tests.differential.accounts.account_life import (
    SETUPS,
    Deployment,
    Setup,
    deploy_both,
    draw_life,
    find_first_difference,
)
from tests.differential.layouts.forked import ForkedServer
from tests.search.in_process import Outcome
from tests.search.pairs import Pairs


def _deploy_for_each_life(binary: Path, setup: Setup, end: float) -> Iterator[tuple[Deployment, Deployment]]:
    while time.monotonic() < end:
        with deploy_both(ForkedServer, partial(RealServer, binary=binary), setup) as deployments:
            while deployments[0].unused_keys and time.monotonic() < end:
                yield deployments


def search(binary: Path, seed: int, seconds: float, folder: Path) -> Outcome:
    """Give each set-up its share of the time. Each life that fails is saved up to its first wrong step."""
    began, seeds, pairs, failures = time.monotonic(), count(seed), Pairs(), list[str]()
    # A life in a cluster is slow, and only operator mode has tiers.
    shares = [(1 + (each.size > 1)) * (1 + each.is_operated) for each in SETUPS]
    with suppress(KeyboardInterrupt):
        for setup, share in zip(SETUPS, accumulate(shares), strict=True):
            for deployments in _deploy_for_each_life(binary, setup, began + seconds * share / sum(shares)):
                life = draw_life(setup, life_seed := next(seeds))
                found = find_first_difference(deployments, life)
                played = life if found is None else life[: found.position + 1]
                pairs.add({str(setup), *(step[0] for step in played)})
                if found is not None:
                    path = folder / f"accounts-{setup}-{life_seed}.json"
                    path.write_text(json.dumps({"steps": played, **found._asdict()}), encoding="utf-8")
                    failures.append(f"{path}: {played[-1]} gave {found.ours}, and on nats-server {found.theirs}")
    return Outcome("accounts", next(seeds) - seed, pairs, failures)

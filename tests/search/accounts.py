"""The judge ``accounts``: plays the lives of accounts on refjs and on nats-server, in every set-up."""

from __future__ import annotations

import json
import time
from functools import partial
from itertools import count
from pathlib import Path

from refjs.testing.peer import RealServer
from tests.differential.accounts.account_life import SETUPS, deploy_both, draw_life, find_first_difference
from tests.differential.layouts.forked import ForkedServer
from tests.search.in_process import Outcome
from tests.search.pairs import Pairs


def search(binary: Path, seed: int, seconds: float, folder: Path) -> Outcome:
    """Give each set-up an equal share of the time. Each life that fails is saved up to its first wrong step."""
    began, seeds, pairs, failures = time.monotonic(), count(seed), Pairs(), list[str]()
    for number, setup in enumerate(SETUPS, 1):
        with deploy_both(ForkedServer, partial(RealServer, binary=binary), setup) as deployments:
            while time.monotonic() < began + seconds * number / len(SETUPS):
                life = draw_life(setup, life_seed := next(seeds))
                found = find_first_difference(deployments, life)
                played = life if found is None else life[: found.position + 1]
                pairs.add({str(setup), *(step[0] for step in played)})
                if found is not None:
                    path = folder / f"accounts-{setup}-{life_seed}.json"
                    path.write_text(json.dumps({"steps": played, **found._asdict()}), encoding="utf-8")
                    failures.append(f"{path}: {played[-1]} gave {found.ours}, and on nats-server {found.theirs}")
    return Outcome("accounts", next(seeds) - seed, pairs, failures)

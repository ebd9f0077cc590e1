"""Judges ``refjs explain`` on generated situations: ``python -m tests.explain.situations --seed 1``."""

import argparse
import asyncio
import sys
import textwrap
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import nats

from refjs.core.types.release_behaviour import DEFAULT
from tests.explain.situations.deployment import REFJS
from tests.explain.situations.faults import FAULTS, PATIENCE, WITH_REMEDY, Kind, healthy
from tests.explain.situations.judge import Verdict, play
from tests.support.toolchains import nats_command
from tools.released_binaries import fetch

_SHARE_RIGHT = 0.9


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=60, help="the number of situations with a fault")
    parser.add_argument("--healthy", type=int, default=20, help="the number of healthy situations")
    parser.add_argument("--kind", action="append", choices=[each.__name__ for each in FAULTS], help="only this fault")
    parser.add_argument("--remedies", action="store_true", help="only the faults that a command can remedy")
    about = f"a release of nats-server, or refjs (default: 2.10.26, 2.12.8 and {DEFAULT.release}, in turn)"
    parser.add_argument("--release", action="append", help=about)
    parser.add_argument("--binaries", type=Path, default=Path("build/releases"), help="the folder for the servers")
    parser.add_argument("--jobs", type=int, default=12, help="the number of situations that run at once")
    parser.add_argument("--verbose", action="store_true", help="also print the reports that are right")
    return parser.parse_args()


async def play_until_set_up(kind: Kind, seed: int, binary: Path) -> Verdict:
    """Start again if the set-up fails. A new cluster of 2.10 sometimes never finds the peers for a stream."""
    try:
        return await play(kind, seed, binary, nats_command(), PATIENCE)
    except nats.errors.Error as error:  # The examination does not use this client, so it is never repeated.
        print(f"seed {seed} starts again, because its set-up failed: {error}", flush=True)
        return await play(kind, seed, binary, nats_command(), PATIENCE)


async def judge_all(args: argparse.Namespace, binaries: dict[str, Path]) -> bool:
    """Print a line for each situation. Return whether nine in ten causes and commands were right, and all alarms."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(2 * args.jobs))
    slots, right = asyncio.Semaphore(args.jobs), Counter[str]()
    kinds = [each for each in (WITH_REMEDY if args.remedies else FAULTS) if not args.kind or each.__name__ in args.kind]

    async def judge(kind: Kind, seed: int) -> None:
        release = sorted(binaries)[seed % len(binaries)]
        label = f"seed {seed}, {release}, {kind.__name__}"
        try:
            async with slots:
                verdict = await play_until_set_up(kind, seed, binaries[release])
        except Exception as error:  # noqa: BLE001 - it counts as a miss, and the other situations go on
            print(f"ERROR {label}: {error}\n{traceback.format_exc(limit=5)}", flush=True)
            return
        count = len(verdict.report.answer.reasons)
        right["healthy" if kind is healthy else "faults"] += verdict.is_right
        right["alone"] += verdict.is_right and count == 1
        named = f", named after {verdict.seconds_to_name:.1f} s" if verdict.seconds_to_name else ""
        outcome = "no command"
        if (remedy := verdict.remedy) is not None:
            left = ", ".join(each.cause for each in remedy.later.answer.reasons)
            right.update({"commands": 1, "removed": remedy.is_removed, "ok": remedy.is_removed and not left})
            outcome = f"the command {'removed' if remedy.is_removed else 'DID NOT remove'} it{left and f' ({left})'}"
        is_right = verdict.is_right and verdict.is_advice_right
        print(f"{'right' if is_right else 'WRONG'} {label}: {count} after {verdict.seconds:.1f} s{named}, {outcome}")
        if args.verbose or not is_right:
            print(textwrap.indent(str(verdict), "    "))
        sys.stdout.flush()

    middle = args.seed + args.seeds
    jobs = [judge(kinds[seed % len(kinds)], seed) for seed in range(args.seed, middle)]
    await asyncio.gather(*jobs, *(judge(healthy, seed) for seed in range(middle, middle + args.healthy)))
    print(f"The first problem was the injected cause in {right['faults']} of {args.seeds} situations.")
    print(f"It was the only finding in {right['alone']}.")
    print(f"There was no problem in {right['healthy']} of {args.healthy} healthy situations.")
    print(f"{right['commands']} had a command. It removed {right['removed']} problems, and left none in {right['ok']}.")
    is_advice_right = right["removed"] >= _SHARE_RIGHT * right["commands"]
    return right["faults"] >= _SHARE_RIGHT * args.seeds and right["healthy"] == args.healthy and is_advice_right


def main() -> int:
    args = parse_arguments()
    releases = args.release or ["2.10.26", "2.12.8", DEFAULT.release]
    binaries = fetch(args.binaries.absolute(), [each for each in releases if each != "refjs"])
    binaries |= {"refjs": REFJS} if "refjs" in releases else {}
    if missing := [each for each in releases if each not in binaries]:
        print(f"nats-server {missing[0]} is not available. Choose the releases with --release.", file=sys.stderr)
        return 2
    return 0 if asyncio.run(judge_all(args, binaries)) else 1


if __name__ == "__main__":
    sys.exit(main())

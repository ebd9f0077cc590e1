"""``python -m tools.mutants``: select mutants, test them with the chosen method, and report which mutants are killed.

A ``Target`` is a way of testing that tries to kill the mutants, such as the simulator or the test suite. The targets
``tests`` and ``conform`` need a source checkout.
"""

import signal
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Iterable, Sequence
from itertools import chain
from pathlib import Path
from pkgutil import resolve_name
from typing import Final, final

import msgspec

from refjs.support.bad_input import BadInputError
from refjs.support.input_files import RECORDS_MAX, read_input_file
from refjs.support.terminal import Progress, escape_control_chars
from sim.plans.plan import Plan
from tools.mutants.operators import sample_mutants
from tools.mutants.patch import CATALOGUE, Mutant, load_patch_mutants

TIMEOUT: Final = "never ends"
"""The text that is reported instead of a checker's name if a mutant was killed by exceeding its time limit."""
_TARGETS: Final = {
    "sim": "tools.mutants.campaign:Campaign",
    "reach": "tools.mutants.coverage:Coverage",
    "explore": "tools.mutants.exploration:Exploration",
    "tests": "tools.mutants.against_tests:Tests",
    "conform": "tests.hunting.conformance:Conformance",
}


@final
class Result(msgspec.Struct, frozen=True):
    """The result of testing one mutant. The mutant survived if ``killed_by`` is empty."""

    name: str
    killed_by: tuple[str, ...] = msgspec.field(default=(), name="found_by")
    """The checkers, tests or traces that detected the mutant."""
    finding: str = ""
    seed: int = 0
    runs: int = 0
    cpu_seconds: float = 0.0
    smallest: Plan | None = None
    """The smallest plan found that still kills the mutant by violating the same property."""
    shrink_seconds: float = 0.0


class Target:
    """A test method that tries to kill mutants. The docstring of a subclass appears in ``--help``."""

    sources: Sequence[str] = (str(CATALOGUE),)
    """The default sources of mutants, which are used if the command line names no source."""

    def add_cli_options(self, parser: ArgumentParser) -> None:
        """Add the target's command-line options, which override common options of the same name."""

    def select(self, args: Namespace) -> list[Mutant]:
        """Return the mutants that the command line names."""
        named = [_load_mutants(source, args) for source in args.sources if not source.isdecimal()]
        numbers = [int(source) for source in args.sources if source.isdecimal()]
        if named and not numbers:
            return [*chain(*named)]
        default = [mutant for source in self.sources for mutant in _load_mutants(source, args)]
        if numbers and max(numbers) >= len(default):
            raise BadInputError(f"there is no mutant {max(numbers)}: the {len(default)} defaults are numbered from 0")
        return [*chain(*named), *(default[number] for number in numbers)] if numbers else default

    def run(self, mutants: Sequence[Mutant], args: Namespace) -> Iterable[Result]:
        """Return a result for each mutant that counts towards the mutation score.

        If a subclass implements ``run`` as a generator, the command shows progress as the results arrive.
        """
        raise NotImplementedError


def _load_mutants(source: str, args: Namespace) -> list[Mutant]:
    if source.startswith(("refjs.", "sim.")) and not Path(source).exists():
        return sample_mutants(source, max(args.sample, 0), args.seed)
    return load_patch_mutants(Path(source))


def main(argv: Sequence[str] | None = None) -> int:
    """Return 0 if enough mutants were killed, 1 if too many survived, and 2 for bad input."""
    # Treat SIGTERM like Ctrl-C, so that the child processes that test the mutants are stopped.
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        target, args = _parse_arguments(argv)
        mutants = _select_mutants(target, args)
        return _print_mutant_results(mutants, target.run(mutants, args), args.score)
    except (BadInputError, OSError) as error:
        print(f"tools.mutants: {escape_control_chars(str(error))}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        raise SystemExit("tools.mutants: interrupted") from None
    finally:
        signal.signal(signal.SIGTERM, before)


def _parse_arguments(argv: Sequence[str] | None) -> tuple[Target, Namespace]:
    parser = ArgumentParser(
        prog="python -m tools.mutants", add_help=False, allow_abbrev=False, conflict_handler="resolve"
    )
    add = parser.add_argument
    add("--against", choices=_TARGETS, default="sim", help="how to test the mutants (default sim)")
    name = parser.parse_known_args(argv)[0].against
    try:
        target: Target = resolve_name(_TARGETS[name])()
    except ModuleNotFoundError as error:
        raise BadInputError(f"--against {name} must run in a source checkout with the test dependencies") from error
    parser.description = f"Inject bugs into refjs and report which are detected. {target.__doc__}"
    add("-h", "--help", action="help", help="show the options of the chosen target and exit")
    add(
        "sources",
        nargs="*",
        metavar="SOURCE",
        help="a patch file, a module to mutate, or the number of a default mutant",
    )
    add("--only", default="", metavar="TEXT", help="run only the mutants whose name contains TEXT")
    add("--sample", type=int, default=15, metavar="N", help="mutants for each module (default 15; 0 means all)")
    add("--seed", type=int, default=1, metavar="N", help="the seed for random choices (default 1)")
    add(
        "--score",
        type=int,
        default=100,
        metavar="PERCENT",
        help="exit with status 1 if a smaller percentage of mutants is killed (default %(default)s)",
    )
    target.add_cli_options(parser)
    return target, parser.parse_intermixed_args(argv)


def _select_mutants(target: Target, args: Namespace) -> list[Mutant]:
    mutants = [each for each in target.select(args) if each.name_contains(args.only)]
    if not mutants:
        raise BadInputError("no mutant was selected: check the sources and --only")
    if len({mutant.name for mutant in mutants}) < len(mutants):
        raise BadInputError("two selected mutants have the same name: give each patch its own `name`")
    return mutants


def _print_mutant_results(mutants: Sequence[Mutant], results: Iterable[Result], score: int) -> int:
    stories = {mutant.name: mutant.story for mutant in mutants}
    killed = total = 0
    with Progress("running mutants", len(mutants)) as progress:
        for result in results:
            killed, total = killed + bool(result.killed_by), total + 1
            outcome = f"killed by {', '.join(result.killed_by)}" if result.killed_by else "SURVIVED"
            details = result.finding if result.killed_by else f"{stories[result.name]} {result.finding}"
            with progress.paused():
                print(
                    escape_control_chars(f"{result.name}: {outcome}: {details}".rstrip(": "), multiline=True),
                    flush=True,
                )
            progress.advance()
    if total:
        print(f"{killed} of {total} mutants killed ({100 * killed / total:.1f} %)")
    return int(100 * killed < score * total)


def read_results[T](path: Path, kind: type[T]) -> list[T]:
    """Read a file of JSON lines that may be missing or may end in an incomplete line."""
    data = read_input_file(path, RECORDS_MAX) if path.exists() else b""
    try:
        return msgspec.json.Decoder(kind).decode_lines(data[: data.rfind(b"\n") + 1])
    except msgspec.MsgspecError as error:
        raise BadInputError(f"{path} does not contain results of this command: {error}") from error


def append_results(path: Path, rows: Sequence[msgspec.Struct]) -> None:
    """Append to a file of JSON lines."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("ab") as file:
        file.write(msgspec.json.Encoder().encode_lines(rows))

"""``refjs sim``: the simulator's commands, joined with ``sim app --exec``, which runs against test servers."""

from argparse import Namespace

from refjs.core.types.guarantee import Guarantee
from refjs.support.bad_input import BadInputError
from refjs.support.lazy_names import missing_extra_message
from sim.commands import command

add_parser = command.add_parser


def run(args: Namespace) -> int:
    """Run the parsed subcommand, and return its exit code."""
    args.search_command = _search_command
    return command.run(args)


def _search_command(args: Namespace, without: tuple[Guarantee, ...], seeds: range) -> int:
    try:
        from refjs.sim_app.exec.command import search_command  # noqa: PLC0415 - it needs the server's packages
    except ModuleNotFoundError as error:
        raise BadInputError(missing_extra_message("--exec", "server", error.name or "")) from error
    return search_command(args, without, seeds)

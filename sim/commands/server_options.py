"""Reads the options that choose the server of a simulated run."""

import sys
from argparse import Namespace

from refjs.support.bad_input import BadInputError
from refjs.support.release_names import REFJS
from refjs.support.terminal import escape_control_chars
from sim.nats_server.builder import build_server, read_checkout_release
from sim.plans.server_choice import ServerChoice
from sim.plans.server_config import Selection, read_server_config


def read_server_choice(args: Namespace) -> ServerChoice:
    """Return the server that the options name, or raise ``BadInputError``.

    A real server is built now, so that its progress shows and its errors come before the search.
    """
    is_real, checkout = args.real or args.checkout is not None, str(args.checkout.resolve()) if args.checkout else ""
    if is_real and args.release == REFJS:
        raise BadInputError("--real runs nats-server; remove it, or choose a release such as 2.12")
    if checkout and args.release:
        raise BadInputError("a checkout has its own release; remove --release or --checkout")
    settings = Selection({}, ()) if args.config is None else read_server_config(args.config)
    if settings.ignored:
        note = f"note: these settings of {args.config} are not used: {', '.join(settings.ignored)}"
        print(escape_control_chars(note), file=sys.stderr)
    if checkout or (is_real and args.release):
        build_server(read_checkout_release(checkout) if checkout else args.release, checkout)
    return ServerChoice(args.release, is_real, checkout, settings.config)

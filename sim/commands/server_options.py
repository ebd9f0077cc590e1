"""Reads the options that choose the server of a simulated run, and repeats them in a suggested command."""

from argparse import Namespace

from sim.plans.server_choice import ServerChoice
from sim.scenarios.real_servers import load_server_choice


def read_server_choice(args: Namespace) -> ServerChoice:
    """Return the server that the options name, or raise ``BadInputError``."""
    return load_server_choice(args.release, real=args.real, checkout=args.checkout, config=args.config, option="--{}")


def list_server_options(args: Namespace) -> list[str]:
    """Return the words that choose the same server in another command."""
    values = {"--release": args.release, "--checkout": args.checkout, "--config": args.config}
    return [*(["--real"] if args.real else []), *(str(word) for each in values.items() if each[1] for word in each)]

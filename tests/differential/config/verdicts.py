"""The verdict of refjs on a configuration file."""

from pathlib import Path
from typing import Final

from refjs.configuration.values import ConfigError
from refjs.server.settings.check import check
from refjs.server.settings.top import read_config
from refjs.server.settings.unsupported import Tolerance, refuse_unsupported_settings

_ONLY_AT_THE_START: Final = "error resolving system account: account missing"


def our_verdict(path: Path, *, together: bool = False) -> str:
    """Return the result of refjs for a file. ``together`` also checks for conflicts, as ``-t`` does since 2.15.3."""
    try:
        options = read_config(path.name)
        if together and not options.config_warnings:
            check(options)
    except ConfigError as error:
        return str(error)
    try:
        check(options)
        refuse_unsupported_settings(options.not_served, Tolerance.NONE)
    except ConfigError as error:
        return options.config_digest if str(error) == _ONLY_AT_THE_START else str(error)
    return options.config_warnings or options.config_digest

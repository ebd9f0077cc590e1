"""The ``-t`` flag, which validates a configuration file without starting the server (CFG-CLI-003).

With ``--test_reload``, ``refjs serve`` also checks whether a running server could switch to a second configuration file
without a restart.
"""

from typing import Final

from refjs.configuration.options import ServerOptions
from refjs.configuration.values import ConfigError
from refjs.server.commands.chosen_options import options_from_file_and_flags
from refjs.server.commands.flags import Values
from refjs.server.hosts import choose_hosts, choose_hosts_for_reload
from refjs.server.listen import StartError
from refjs.server.machine.crypto import LibraryCrypto
from refjs.server.operators import with_trusted_operators
from refjs.server.reload import check_and_describe_changes
from refjs.server.settings.check import check
from refjs.server.settings.unsupported import format_warning

_VALID: Final = 0
_WRONG: Final = 1
_RESTART_NEEDED: Final = 3


def check_config(flags: Values) -> tuple[str, int]:
    """Check the configuration files named by the flags. Return the report and the exit code (CFG-CLI-013)."""
    path, other = flags.texts["config"], flags.texts.get("test_reload", "")
    try:
        options = _validate_config(flags, path)
        new = _validate_config(flags, other) if other else options
    except ConfigError as error:
        return str(error), _WRONG
    said = [f"configuration file {path} is valid ({options.config_digest})"]
    if options.not_served:
        said.insert(0, format_warning(options.not_served))
    if other:
        said.append(f"configuration file {other} can be reloaded")
        try:
            running = choose_hosts(options)
            check_and_describe_changes(running, choose_hosts_for_reload(running, new))
        except ConfigError as error:
            return str(error), _RESTART_NEEDED
    return "\nnats-server: ".join(said), _VALID


def _validate_config(flags: Values, path: str) -> ServerOptions:
    options = options_from_file_and_flags(flags, path)
    if options.config_warnings:
        raise ConfigError(options.config_warnings)
    check(options)
    try:
        with_trusted_operators(options, LibraryCrypto().signature_matches)
    except StartError as error:
        raise ConfigError(str(error)) from error
    return options

"""The configuration that ``create`` accepts. It comes over the network, so it can read no file and no variable."""

import os
from dataclasses import replace
from typing import Final

from refjs.configuration.lexer import tokenize
from refjs.configuration.options import ServerOptions
from refjs.configuration.parser import parse_text
from refjs.configuration.tokens import Kind
from refjs.configuration.values import ConfigError
from refjs.control.fields import ControlError, format_value_for_error
from refjs.server.settings.check import check
from refjs.server.settings.top import read_config

_LIMITS: Final = ("max_payload", "max_connections", "max_subscriptions", "max_pending", "ping_interval", "ping_max")
_LOGINS: Final = ("accounts", "authorization", "no_auth_user", "system_account", "mappings")
_IGNORED: Final = ("port", "host", "listen", "http", "http_port", "server_name", "cluster", "debug", "trace")
"""The settings that a test server chooses itself."""


def apply_config(base: ServerOptions, text: str) -> ServerOptions:
    """Return ``base`` with the logins, limits and JetStream settings of a configuration, as far as it has any."""
    try:
        if any(token.kind is Kind.INCLUDE for token in tokenize(text)):
            raise ControlError("config cannot include files; send their content instead")
        values = {name: each for name, each in parse_text(text, "config", {}).items() if name.lower() not in _IGNORED}
        known = (*_LOGINS, *_LIMITS, "jetstream")
        for name, value in values.items():
            if name.lower() not in known and not value.used:
                raise ControlError(
                    f"config cannot set {format_value_for_error(name)}; pass that setting to refjs serve --testing -c"
                )
        values = {name.lower(): each for name, each in values.items() if name.lower() in known}
        options = read_config(os.devnull, parsed=values)
        if values.keys() & _LOGINS:
            base = replace(base, security=options.security, single_user=options.single_user)
        base = replace(base, limits=options.limits) if values.keys() & _LIMITS else base
        base = replace(base, js=options.js) if "jetstream" in values else base
        check(base)
    except ConfigError as error:
        raise ControlError(f"config is not valid: {str(error).strip().splitlines()[0]}") from None
    return base

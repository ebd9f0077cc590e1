"""Recognizes a leaf node that nats-server would join to its hub's JetStream, which refjs cannot do (CLU-DOM-003)."""

from typing import Final

from refjs.configuration.options import NotServed, ServerOptions
from refjs.core.account.config import SYSTEM

WILL_EXTEND: Final = "will_extend"
NO_EXTEND: Final = "no_extend"


def may_extend_hub(options: ServerOptions) -> bool:
    """Return whether nats-server would join the JetStream of a hub that has the same domain.

    That takes a remote for the system account. A cluster then joins unless its hint says otherwise, and a standalone
    server joins only if its hint says so.
    """
    hint = options.js.extension_hint.lower()
    is_clustered = options.cluster is not None and options.cluster.port != 0
    if not options.jetstream or options.leafnodes is None or not options.leafnodes.remotes:
        return False
    if hint == NO_EXTEND or not (is_clustered or hint == WILL_EXTEND):
        return False
    system = _find_system_account(options)
    return any(remote.account == system and not remote.disabled for remote in options.leafnodes.remotes)


def find_unsupported_extension(options: ServerOptions) -> tuple[NotServed, ...]:
    """Return the extension as an unsupported setting, if the options ask for one.

    A leaf with a domain and without a hint usually has a hub in another domain. Only the hub's INFO can tell, so such
    a leaf starts, and refuses to connect to a hub in its own domain.
    """
    is_certain = not options.js.domain or options.js.extension_hint.lower() == WILL_EXTEND
    return (NotServed("extending the hub's JetStream"),) if is_certain and may_extend_hub(options) else ()


def find_refused_hub_domain(options: ServerOptions) -> str:
    """Return the domain that a hub must not have, or an empty string if every hub is acceptable."""
    return options.js.domain if may_extend_hub(options) and not find_unsupported_extension(options) else ""


def _find_system_account(options: ServerOptions) -> str:
    if options.security.system_account != SYSTEM or not options.resolver.operators:
        return options.security.system_account
    from refjs.core.account.claims.claim_fields import ClaimsError  # noqa: PLC0415 - only operator mode needs it
    from refjs.core.account.claims.claim_token import read_operator_jwt  # noqa: PLC0415

    try:  # The configuration parser has verified the signatures.
        named = [read_operator_jwt(token, lambda *_: True).system_account for token in options.resolver.operators]
    except ClaimsError:  # The start reports an invalid JWT.
        return SYSTEM
    return next(filter(None, named), SYSTEM)

"""The startup log lines that summarize the configuration and warn about risky settings."""

from collections.abc import Iterator
from typing import Final

from refjs.configuration.options import CIPHER_NAMES, ServerOptions
from refjs.core.types.log_line import Level
from refjs.core.types.sizes import format_size
from refjs.server.default_store import find_jetstream_dir
from refjs.server.hosts import HOW_TO_OPEN
from refjs.server.machine.capacity import Capacity
from refjs.support.release_names import build_api_profile
lazy from refjs.server.settings import unsupported

_PAYLOAD_MAX: Final = 8 << 20
FEATURE_FLAGS: Final = {
    "js_ack_fc_v2": False,
    "js_api_reply_v2": False,
    "js_raft_delete_range": True,
    "js_snapshot_sources": False,
}
"""The feature flags of the nats-server release that refjs emulates, with their default values (CFG-TOP-012)."""


def startup_notices(options: ServerOptions) -> Iterator[tuple[Level, str]]:
    """Yield the startup log lines about feature flags, the default host, plaintext passwords and payload limits."""
    if options.feature_flags:
        yield Level.INFO, "  Feature flags:"
        flags = sorted(options.feature_flags)
        known = [f"{name} ({_feature_flag_state(name, on=on)})" for name, on in flags if name in FEATURE_FLAGS]
        unknown = [name for name, _ in flags if name not in FEATURE_FLAGS]
        yield Level.INFO, f"    Configured:    {', '.join(known) or 'none'}"
        if unknown:
            yield Level.INFO, f"    Unsupported:   {', '.join(unknown)}"
    if options.is_private:
        yield Level.INFO, f"The client port accepts only this machine; {HOW_TO_OPEN}"
    if _has_plain_passwords(options):
        yield Level.WARN, "Plaintext passwords detected, use nkeys or bcrypt"
    algorithms = options.security.allowed_algorithms
    if "ed25519" in algorithms and "ed25519-nkey" not in algorithms:
        yield Level.INFO, 'Expanded allowed_algorithms "ed25519" to also include "ed25519-nkey"'
    if options.config_file:
        yield Level.INFO, f"Using configuration file: {options.config_file} ({options.config_digest})"
    if options.not_served:
        yield Level.WARN, unsupported.format_warning(options.not_served)
    if options.limits.max_payload > _PAYLOAD_MAX:
        limit = format_size(_PAYLOAD_MAX)
        yield (
            Level.WARN,
            f"Maximum payloads over {limit} are generally discouraged and could lead to poor performance",
        )


def _feature_flag_state(name: str, *, on: bool) -> str:
    if on == FEATURE_FLAGS[name]:
        return "enabled" if on else "disabled"
    return "opt-in" if on else "opt-out"


def _has_plain_passwords(options: ServerOptions) -> bool:
    security = options.security
    users = [*security.users, *(user for account in security.accounts for user in account.users)]
    if options.single_user and not users[0].password:
        return False
    return any(user.name and not user.password.startswith("$2") for user in users)


def jetstream_startup_log_lines(options: ServerOptions, capacity: Capacity) -> Iterator[str]:
    """Yield the lines of the JetStream section of the startup log."""
    js = options.js
    if js.strict:
        yield "  Strict:          true"
    yield f"  Max Memory:      {format_size(capacity.max_memory(js))}"
    yield f"  Max Storage:     {format_size(capacity.max_storage(js))}"
    yield f'  Store Directory: "{find_jetstream_dir(options.store_dir)}"'
    if js.domain:
        yield f"  Domain:          {js.domain}"
    if js.key:
        yield f"  Encryption:      {CIPHER_NAMES[js.cipher]}"
    yield f"  API Level:       {build_api_profile(options.release).api_level}"

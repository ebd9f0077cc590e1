"""Rules for reloading the ``leafnodes`` block (CFG-RLD-004).

A reload may add, remove or disable remotes, and change the TLS and compression settings for new connections.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final

from refjs.configuration.options import LeafConfig, LeafRemote, TlsConfig
from refjs.core.account.config import GLOBAL
from refjs.core.types.time_text import format_duration
from refjs.server.log.go_text import go_bool, go_seconds
from refjs.server.settings.urls import redact_url
from refjs.support.redaction import REDACTED

_UNSUPPORTED: Final = "config reload not supported for LeafNode:"

type RemoteKey = "tuple[tuple[str, ...], str, str]"
"""The identity of a leaf node remote, which consists of its URLs, its local account and its credentials file."""


def remote_key(remote: LeafRemote) -> RemoteKey:
    """Return the key that identifies a leaf node remote across configuration reloads."""
    return remote.urls, remote.account or GLOBAL, remote.credentials


def _format_subjects(subjects: tuple[str, ...]) -> str:
    return f"[{' '.join(subjects)}]"


_FIXED: Final[tuple[tuple[str, Callable[[LeafConfig], str]], ...]] = (
    ("Host", lambda c: c.host if c.port else ""),
    ("Port", lambda c: str(c.port)),
    ("Username", lambda c: c.user),
    ("Password", lambda c: REDACTED if c.password else ""),
    ("Account", lambda c: c.account),
    ("AuthTimeout", lambda c: go_seconds(c.auth_timeout)),
    ("Advertise", lambda c: c.advertise),
    ("NoAdvertise", lambda c: go_bool(c.no_advertise)),
    ("ReconnectInterval", lambda c: format_duration(c.reconnect)),
    ("MinVersion", lambda c: c.min_version),
    ("IsolateLeafnodeInterest", lambda c: go_bool(c.isolate_leafnode_interest)),
    ("PingInterval", lambda c: format_duration(c.ping_interval)),
    ("MaxPingsOut", lambda c: str(c.ping_max)),
)
_FIXED_OF_REMOTES: Final[tuple[tuple[str, Callable[[LeafRemote], str]], ...]] = (
    ("TLSTimeout", lambda r: go_seconds((r.tls or TlsConfig()).timeout)),
    ("Hub", lambda r: go_bool(r.hub)),
    ("DenyImports", lambda r: _format_subjects(r.deny_imports)),
    ("DenyExports", lambda r: _format_subjects(r.deny_exports)),
    ("NoRandomize", lambda r: go_bool(r.no_randomize)),
)


def unsupported_changes(old: LeafConfig | None, new: LeafConfig | None) -> Iterator[str]:
    """Yield an error message for each change from ``old`` to ``new`` that a reload cannot apply."""
    before, after = old or LeafConfig(), new or LeafConfig()
    logged = False
    for name, value in _FIXED:
        if value(before) != value(after) or (name == "Password" and before.password != after.password):
            logged = True
            yield f'{_UNSUPPORTED} field "{name}": old={value(before)}, new={value(after)}'
    known = {remote_key(remote): remote for remote in before.remotes}
    for remote in after.remotes:
        was = known.get(remote_key(remote))
        for name, of_remote in _FIXED_OF_REMOTES if was is not None else ():
            if was is not None and of_remote(was) != of_remote(remote):
                logged = True
                shown = f'field "{name}": old={of_remote(was)}, new={of_remote(remote)}'
                yield f"{_UNSUPPORTED} {_describe_remote(remote).replace('Remote', 'remote', 1)}: {shown}"
    if not logged and _has_unreloadable_change(before, after):
        yield "config reload of leafnodes is not supported by refjs"


def _has_unreloadable_change(before: LeafConfig, after: LeafConfig) -> bool:
    """Return whether two leaf node configurations differ in a setting that cannot be reloaded."""
    known = {remote_key(remote): remote for remote in before.remotes}
    same = all(
        _unreloadable_remote_settings(known.get(remote_key(remote), remote)) == _unreloadable_remote_settings(remote)
        for remote in after.remotes
    )
    return not same or _unreloadable_leaf_settings(before) != _unreloadable_leaf_settings(after)


def _unreloadable_remote_settings(remote: LeafRemote) -> LeafRemote:
    return replace(remote, disabled=False, compression="", tls=_unreloadable_tls_settings(remote.tls))


def _unreloadable_leaf_settings(config: LeafConfig) -> LeafConfig:
    return replace(config, remotes=(), compression="", tls=_unreloadable_tls_settings(config.tls))


def _unreloadable_tls_settings(tls: TlsConfig | None) -> TlsConfig | None:
    if tls is None:
        return None
    return TlsConfig(timeout=tls.timeout, verify_and_map=tls.verify_and_map, pinned_certs=tls.pinned_certs)


def describe_remote_changes(old: LeafConfig | None, new: LeafConfig | None) -> Iterator[str]:
    """Yield the log lines for leaf node remotes that a reload enabled, disabled or removed."""
    before, after = old or LeafConfig(), new or LeafConfig()
    wanted = {remote_key(remote): remote for remote in after.remotes}
    for remote in before.remotes:
        now = wanted.get(remote_key(remote))
        if now is not None and now.disabled != remote.disabled:
            yield f"Reloaded: LeafNode {_describe_remote(remote)} Disabled value is: {go_bool(now.disabled)}"
    for remote in before.remotes:
        if remote_key(remote) not in wanted:
            yield f"Reloaded: LeafNode {_describe_remote(remote)} removed"


def _describe_remote(remote: LeafRemote) -> str:
    urls = " ".join(f'"{redact_url(url)}"' for url in remote.urls)
    credentials = f', credentials="{remote.credentials}"' if remote.credentials else ""
    return f'Remote urls=[{urls}], account="{remote.account or GLOBAL}"{credentials}'

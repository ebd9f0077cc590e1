"""Three random accounts with exports, and with random imports that are valid."""

from dataclasses import replace

from hypothesis import strategies as st

from refjs.core.account.config import (
    AccountConfig,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.account.sharing_rules import find_import_export_errors

NAMES = ("A", "B", "C")
_PATTERNS = ("x", "x.y", "x.*", "x.>", "*.y", ">", "y.x", "*")
SUBSCRIBED = (*_PATTERNS, "p.>", "p.x", "z.>", "z.y", "z")
PUBLISHED = ("x", "y", "x.y", "x.x", "y.x", "x.y.x", "p.x", "p.x.y", "z.y", "z")

_accounts_or_all = st.sampled_from([None, None, ("A",), ("B", "C"), ("C",)])
_patterns = st.sampled_from(_PATTERNS)
_stream_exports = st.builds(StreamExport, _patterns, _accounts_or_all)
_service_exports = st.builds(ServiceExport, _patterns, _accounts_or_all)


def renamed(subject: str) -> str:
    """Return ``subject`` with another first token."""
    _, dot, rest = subject.partition(".")
    return "z" + dot + rest


def _other(pattern: str) -> str:
    """Return ``pattern`` renamed, or an empty string if its first token is a wildcard."""
    return "" if pattern[0] in "*>" else renamed(pattern)


_stream_imports = st.builds(
    lambda account, subject, how: StreamImport(
        account, subject, to=_other(subject) if how == "to" else "", prefix="p" if how == "prefix" else ""
    ),
    st.sampled_from(NAMES),
    _patterns,
    st.sampled_from(("", "to", "prefix")),
)
_service_imports = st.builds(
    lambda account, subject, turned: ServiceImport(account, subject, to=_other(subject) if turned else ""),
    st.sampled_from(NAMES),
    _patterns,
    st.booleans(),
)


@st.composite
def securities(draw: st.DrawFn) -> SecurityConfig:
    """Return three accounts with random imports, leaving out the invalid ones."""
    configs = [
        AccountConfig(
            name,
            users=(UserConfig(name, name),),
            stream_exports=tuple(draw(st.lists(_stream_exports, max_size=2))),
            service_exports=tuple(draw(st.lists(_service_exports, max_size=2))),
        )
        for name in NAMES
    ]
    for _ in range(draw(st.integers(0, 6))):
        position = draw(st.integers(0, 2))
        config = configs[position]
        if draw(st.booleans()):
            more = replace(config, stream_imports=(*config.stream_imports, draw(_stream_imports)))
        else:
            more = replace(config, service_imports=(*config.service_imports, draw(_service_imports)))
        if not find_import_export_errors([*configs[:position], more, *configs[position + 1 :]]):
            configs[position] = more
    return SecurityConfig(accounts=tuple(configs))

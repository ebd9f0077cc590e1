"""Parses the operator mode settings: the trusted operators and the account resolver (CFG-TOP-008)."""

import re
from dataclasses import replace
from pathlib import Path
from typing import Final

from refjs.configuration.options import ResolverConfig, ResolverKind
from refjs.configuration.values import Location, Value
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.jwt import ALGORITHMS, Verify, decode_jwt
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.types.quoting import go_quote
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import MINUTE, Nanos
from refjs.server.claim_files import read_jwt_file
from refjs.server.settings.block import Block, Notes, go_type_name, invalid_duration_message, iter_map_entries
from refjs.server.settings.tls import parse_tls_config

_OPERATORS: Final = ("operators", "operator", "roots", "root", "root_operators", "root_operator")
_JWT_HEAD: Final = "eyJ"
_POST_QUANTUM: Final = "ML-DSA-44"
_ONLY_POST_QUANTUM: Final = "refjs cannot verify ML-DSA-44 signatures: add ed25519-nkey to allowed_algorithms"
_URL: Final = re.compile(r"url\(\"?(.*?)\"?\)", re.IGNORECASE)
_NO_RESOLVER: Final = (
    'error parsing account resolver, should be MEM or  URL("url") or a map containing dir and type state=[FULL|CACHE])'
)


def operator_mode(block: Block) -> ResolverConfig:
    """Parse the top-level operator mode settings, including the ``resolver`` block."""
    config = _parse_resolver(block)
    pinned = block.take_strings("resolver_pinned_accounts", of="resolver_pinned_accounts")
    return replace(
        config,
        operators=_parse_operators(block),
        trusted_keys=_parse_trusted_keys(block),
        preload=_parse_resolver_preload(block),
        pinned_accounts=frozenset(pinned or ()),
        tls=parse_tls_config(block.take_field("resolver_tls"), block.notes, outgoing=True),
        default_sentinel=block.take_string("default_sentinel"),
    )


def allowed_algorithms(block: Block) -> tuple[str, ...]:
    """Parse ``allowed_algorithms`` (PRO-AUT-022). The result has the names in nats-server's spelling."""
    location = block.field_location("allowed_algorithms")
    names = block.take_strings("allowed_algorithms", of="allowed_algorithms")
    if names is None:
        return ()
    found = [name if name == _POST_QUANTUM else name.lower() for name in names]
    unknown = [name for name, known in zip(names, found, strict=True) if known not in (*ALGORITHMS, _POST_QUANTUM)]
    if not names:
        block.notes.add_error(location, "allowed_algorithms cannot be empty")
    elif unknown:
        for name in unknown:
            block.notes.add_error(location, f"unsupported algorithm {go_quote(name)} in allowed_algorithms")
    elif set(found) == {_POST_QUANTUM}:
        block.notes.add_error(location, _ONLY_POST_QUANTUM)
    elif _POST_QUANTUM in found:
        block.notes.add_unsupported(location, f"allowed_algorithms: {_POST_QUANTUM}")
    return tuple(found)


def _parse_operators(block: Block) -> tuple[str, ...]:
    value = block.take_field(*_OPERATORS)
    if value is None:
        return ()
    named = block.strings_in_value(value, of="operators")
    return tuple(_load_operator_jwt(name, value, block.notes) for name in named)


def _load_operator_jwt(name: str, value: Value, notes: Notes) -> str:
    try:
        token = name if name.startswith(_JWT_HEAD) else read_jwt_file(Path(name))
        decode_jwt(token, _import_signature_verifier())
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        notes.add_error(value.location, f"error parsing operator JWT: open {name}: {reason}")
    except (ClaimsError, ValueError) as error:
        notes.add_error(value.location, f"error parsing operator JWT: {error}")
    else:
        return token
    return ""


def _parse_trusted_keys(block: Block) -> tuple[str, ...]:
    names = ("trusted_keys", "trusted")
    found: list[str] = []
    for name in names:
        location = block.last_element_location(name)
        for key in block.take_strings(name, of="trusted") or ():
            if not is_public_key(key, Role.OPERATOR):
                block.notes.add_error(
                    location, f"trust key {go_quote(key)} required to be a valid public operator nkey"
                )
            found.append(key)
    return tuple(found)


def _parse_resolver_preload(block: Block) -> tuple[tuple[str, str], ...]:
    value = block.take_field("resolver_preload")
    if value is None:
        return ()
    if not isinstance(value.content, dict):
        block.add_error(value, "preload should be a map of account_public_key:account_jwt")
        return ()
    found: list[tuple[str, str]] = []
    for key, entry in iter_map_entries(value):
        if not isinstance(entry.content, str):
            block.add_error(entry, "preload map value should be a string JWT")
            continue
        try:
            decode_jwt(entry.content, _import_signature_verifier())
        except ClaimsError, ValueError:
            block.add_error(entry, "invalid account JWT")
        found.append((key, entry.content))
    return tuple(found)


# -- the resolver ------------------------------------------------------------------------------------------------------


def _parse_resolver(block: Block) -> ResolverConfig:
    value = block.take_field("resolver", "account_resolver", "accounts_resolver")
    if value is None:
        return ResolverConfig()
    match value.content:
        case str():
            url = _URL.fullmatch(value.content)
            if value.content.upper() in ("MEM", "MEMORY"):
                return ResolverConfig(kind=ResolverKind.MEMORY)
            if url is not None:
                return ResolverConfig(kind=ResolverKind.URL, url=url[1])
            block.add_error(value, _NO_RESOLVER)
        case dict():
            return _parse_jwt_directory_resolver(Block(value, block.notes))
        case _:
            block.add_error(value, f"error parsing operator resolver, wrong type {go_type_name(value.content)}")
    return ResolverConfig()


def _parse_jwt_directory_resolver(block: Block) -> ResolverConfig:
    """Parse the settings of a resolver that stores JWTs in a directory, ignoring any unknown settings."""
    said = {name for name in ("interval", "ttl", "allow_delete", "hard_delete") if block.has_unparsed_field(name)}
    kind = block.take_string("type").upper()
    config = ResolverConfig(
        kind=ResolverKind.NONE,
        directory=block.take_file_path("dir"),
        allow_delete=block.take_bool("allow_delete"),
        hard_delete=block.take_bool("hard_delete"),
        interval=_parse_duration_field(block, "interval") or MINUTE,
        limit=block.take_integer("limit"),
        ttl=_parse_duration_field(block, "ttl"),
        timeout=_parse_duration_field(block, "timeout"),
    )
    notes = block.notes
    match kind:
        case "MEM" | "MEMORY":
            return ResolverConfig(kind=ResolverKind.MEMORY)
        case "FULL":
            if "ttl" in said:
                notes.add_error(block.location, "FULL does not accept ttl")
            if config.hard_delete and not config.allow_delete:
                notes.add_error(block.location, "hard_delete has no effect without delete")
            config = replace(config, kind=ResolverKind.FULL)
        case "CACHE":
            _check_cache_resolver_settings(said, block.location, notes)
            config = replace(config, kind=ResolverKind.CACHE)
        case _:
            if block.is_valid:
                notes.add_error(block.location, _NO_RESOLVER)
            return ResolverConfig()
    if not config.directory:
        notes.add_error(block.location, "dir has no value and needs to point to a directory")
    return config


def _check_cache_resolver_settings(said: set[str], location: Location, notes: Notes) -> None:
    for name, word in (("interval", "sync"), ("allow_delete", "allow_delete"), ("hard_delete", "hard_delete")):
        if name in said:
            notes.add_error(location, f"CACHE does not accept {word}")


def _parse_duration_field(block: Block, name: str) -> Nanos:
    text = block.take_string(name)
    if not text:
        return 0
    duration = parse_duration(text)
    if duration is None:
        block.notes.add_error(block.location, invalid_duration_message(text))
    return max(duration or 0, 0)


def _import_signature_verifier() -> Verify:
    """Return the signature verification function, which is imported only if the configuration contains JWTs."""
    from refjs.server.machine.crypto import LibraryCrypto  # noqa: PLC0415 - only operator mode needs it

    return LibraryCrypto().signature_matches

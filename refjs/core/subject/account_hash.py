"""Expansion of account hash placeholders, such as ``{{account-hash()}}``, in configured subjects (PRO-ACC-017)."""

import re
from collections.abc import Mapping
from typing import Final

from refjs.core.types.rng import ALPHABET

OWN: Final = "account-hash"
"""The name of the placeholder that expands to the hash of the account being configured."""
EXPORTER: Final = "account-hash-import"
"""The name of the placeholder that expands to the hash of an import's exporting account."""
REMOTE: Final = "account-hash-leaf-remote"
"""The name of the placeholder that expands to the hash of the remote account on a leaf node connection."""

_HASHED: Final = 8
_CALL: Final = re.compile(
    r"\{\{\s*(?P<name>[aA]ccount-[hH]ash(?:-[iI]mport|-[lL]eaf-[rR]emote)?)\((?P<arguments>[^)]*)\)\s*\}\}"
)


class AccountHashError(ValueError):
    """An account hash placeholder has arguments or is used in a setting that does not support it.

    The error message is the same as in nats-server.
    """


def short_hash(text: str) -> str:
    """Return the same eight-character hash of ``text`` that nats-server computes."""
    from hashlib import sha256  # noqa: PLC0415 - loads OpenSSL, which is unnecessary without account hashes

    return "".join([chr(ALPHABET[byte % len(ALPHABET)]) for byte in sha256(text.encode()).digest()[:_HASHED]])


def expand_hash_placeholders(subject: str, accounts: Mapping[str, str]) -> str:
    """Replace each account hash placeholder in ``subject`` with the hash of an account name.

    ``accounts`` maps each allowed placeholder to an account name. Raise ``AccountHashError`` if a placeholder is not
    allowed or has arguments.
    """
    return (
        _CALL.sub(lambda found: _expand_account_hash_placeholder(found, accounts), subject)
        if "{{" in subject
        else subject
    )


def _expand_account_hash_placeholder(found: re.Match[str], accounts: Mapping[str, str]) -> str:
    account = accounts.get(found["name"].lower())
    if account is None:
        reason = "function is not available in this context"
    elif found["arguments"].strip():
        reason = "too many arguments passed to the function"
    else:
        return short_hash(account)
    raise AccountHashError(f"invalid mapping destination: {reason} in {found[0]}")

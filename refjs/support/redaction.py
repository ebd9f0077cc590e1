"""Removes the secrets that their form gives away from a log line or an error message.

A message may quote a value that the user put in the wrong place, so no caller can know that it is harmless. The log and
the configuration errors therefore pass all their text through ``redact_secrets``.
"""

import re
from typing import Final

REDACTED: Final = "[REDACTED]"
_KEYS: Final = (
    r"(?:(?<![A-Za-z0-9])|(?<=\\[nr]))(?i:"  # Some errors change the case of the value that they quote.
    r"S[UAONCX][A-Z2-7]{40,}"  # an nkey seed, even an incomplete one
    r"|eyJ[\w-]{20,}(?:\.[\w-]*){0,2})"  # a JWT, which may be a bearer token or carry a password to an auth callout
    r"|(?<=(?i:PRIVATE KEY)-----)(?:\s|\\+[nr])+(?:[A-Za-z0-9+/=\s]|\\+[nr])+"
)
_URL_LOGINS: Final = (
    r'(://[^\s"/:]{0,256}:)(?!\d+[/?,])(?:(?!://)[^\s"]){0,1024}@'  # a password, which may have any character
    r'|(://)[^\s"/]{1,1024}@'  # a token
    r"""|((?<![^\s"'\[=])[\w.-]{1,256}:)[^\s"/]{1,1024}@(?=[\w.-]+:)"""  # a password in a URL without a scheme
)


def redact_secrets(text: str) -> str:
    """Return ``text`` without nkey seeds, JWTs, private keys, and the passwords and tokens in URLs."""
    if "@" in text:
        text = re.sub(_URL_LOGINS, r"\1\2\3xxxxx@", text)
    return re.sub(_KEYS, REDACTED, text)

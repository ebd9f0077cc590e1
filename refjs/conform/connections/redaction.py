"""Keeps passwords, tokens, nkey seeds and JWTs out of the output of ``refjs conform``.

The secrets to hide are taken from the server's URL, from the files that the URL names, and from the command that starts
the server. A server can also echo a secret in its log or in a response, so the ``Secrets`` class removes the known
secrets from logs and responses.
"""

import json
import re
import shlex
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final, final
from urllib.parse import unquote, unquote_plus

from refjs.conform.language.matching import Json
from refjs.support.input_files import read_input_file

REDACTED: Final = "[REDACTED]"
SEED: Final = re.compile(r"\bS[UAO][A-Z2-7]{56}\b")
JWT: Final = re.compile(r"\beyJ[\w-]+\.[\w-]+\.[\w-]+")
_LONGEST_KEY_FILE: Final = 1 << 20
_NEXT_URL: Final = re.compile(r",(?=(?:nats|tls)://)")
_COMPLETE_URL: Final = re.compile(r"(?:\w+://)?(?:[^/?#]*@)?(?:[\w.-]+|\[[\w:.]+\])(?::\d{1,5})?(?:\?[^@]*)?")
_KEY_FILES: Final = ("creds", "nkey")
_PUBLIC_OPTIONS: Final = ("ca", "cert", "key", "tls_first")
_SECRET_NAME: Final = re.compile(
    r"(?!-*no[-_])(?:[\w.-]*[-_.])?(?:pass|passwd|passphrase|pwd|auth|key|apikey|nkey|jwt|\w*(?:password|token|secret))",
    re.IGNORECASE,
)
"""Matches the name of a flag, an environment variable or a setting whose value is secret."""
_URL: Final = re.compile(
    r"(?P<scheme>[A-Za-z][\w+.-]*://)?(?:(?P<login>.*)@)?(?P<address>[^?#]*)(?P<query>.*)", re.DOTALL
)
_URL_IN_WORD: Final = re.compile(r"[A-Za-z][\w+.-]*://.*|[^=:@'\"]+:.*@.*|[^=@'\"]+@[\w.-]+:\d{1,5}\b.*", re.DOTALL)
_SHELL_FLAGS: Final = ("-c", "-ec", "-lc")
_SHORTEST: Final = 4
"""Secrets with fewer characters than this limit are not redacted from a server's output, because they would match
ordinary values.
"""
_DISTINCTIVE: Final = 12
"""Secrets of at least this length are redacted everywhere. Shorter secrets are redacted only as whole words."""


def redact_url(url: str) -> str:
    """Return ``url`` without its user, password, token and query; the URL may be malformed."""
    return _split_secrets_from_url(url)[0]


def split_urls(target: str) -> list[str]:
    """Split a comma-separated list of URLs. A comma in a password does not separate URLs."""
    urls = _NEXT_URL.split(target)
    return urls if all(_COMPLETE_URL.fullmatch(each) for each in urls) else [target]


def read_key_file(path: str) -> str:
    """Return the text of a seed file or a credentials file. Raise ``OSError`` if it cannot be read."""
    return read_input_file(path.replace("\0", ""), _LONGEST_KEY_FILE).decode("ascii", "replace")


def redact_command(command: str) -> str:
    """Return ``command`` without the credentials in its URLs and the values of options such as ``--pass``."""
    return _redact_command(command, [])


def redact_arguments(words: Sequence[str]) -> list[str]:
    """Return the words of a command line, with credentials and the values of secret options removed."""
    return _redact_words(words, [])


def redacted_target_name(url: str | None, command: str | None) -> str:
    """Return the name of a server for reports, which is its redacted URL or else its redacted start command."""
    return redact_url(url) if url and "{port}" not in url else redact_command(command or "")


@final
class Secrets:
    """A set of known passwords and tokens to redact from a server's output."""

    def __init__(self, values: Iterable[str] = ()) -> None:
        spellings = {
            spelling for value in values if len(value) >= _SHORTEST for spelling in _raw_and_json_escaped_forms(value)
        }
        patterns = [
            re.escape(each) if len(each) >= _DISTINCTIVE else rf"(?<![\w.-]){re.escape(each)}(?![\w-]|\.\w)"
            for each in sorted(spellings, key=len, reverse=True)
        ]
        self._pattern = re.compile("|".join(patterns)) if patterns else None

    @classmethod
    def from_target(cls, url: str | None, command: str | None) -> Secrets:
        """Return the secrets in a target's URL and start command."""
        found = _split_secrets_from_url(url or "")[1]
        _redact_command(command or "", found)
        return cls(found)

    def redact(self, text: str) -> str:
        """Return ``text`` with each secret redacted."""
        return text if self._pattern is None else self._pattern.sub(REDACTED, text)

    def redact_json(self, value: Json) -> Json:
        """Return a JSON value with the secrets in its strings redacted."""
        if isinstance(value, dict):
            return {name: self.redact_json(each) for name, each in value.items()}
        if isinstance(value, list):
            return [self.redact_json(each) for each in value]
        return self.redact(value) if isinstance(value, str) else value


def _raw_and_json_escaped_forms(value: str) -> set[str]:
    """Return ``value`` in three forms, namely unescaped, JSON-escaped once and JSON-escaped twice."""
    once = {json.dumps(value, ensure_ascii=only_ascii)[1:-1] for only_ascii in (False, True)}
    return {value, *once, *(json.dumps(each, ensure_ascii=False)[1:-1] for each in once)}


def _split_secrets_from_url(url: str) -> tuple[str, list[str]]:
    """Split ``url`` into its public part and its secrets. A user name without a password counts as a token."""
    if len(urls := split_urls(url)) > 1:
        split = [_split_secrets_from_url(each) for each in urls]
        return ",".join(public for public, _ in split), [secret for _, found in split for secret in found]
    parts = _URL.fullmatch(url)
    assert parts is not None, "every part of the pattern is optional"
    user, colon, password = (parts["login"] or "").partition(":")
    secret = password if colon else user
    scheme, address = parts["scheme"] or "", parts["address"]
    return f"{scheme}{address}", [secret, unquote(secret), *_collect_query_and_key_file_secrets(parts["query"])]


def _collect_query_and_key_file_secrets(query: str) -> list[str]:
    found: list[str] = []
    for name, value in re.findall(r"([^?&=]*)=([^&]+)", query):
        if name in _KEY_FILES:
            with suppress(OSError):
                text = read_key_file(unquote_plus(value))
                found += [*SEED.findall(text), *JWT.findall(text)]
        elif name not in _PUBLIC_OPTIONS:
            found.append(value)
    return found


def _redact_command(command: str, found: list[str]) -> str:
    try:
        words = shlex.split(command)
    # If the command has an unclosed quote, it is unclear where a secret ends, so omit everything after the first
    # secret.
    except ValueError:
        words = command.split()
        public = _redact_words(words, found)
        last = next((at for at, word in enumerate(public) if word != words[at]), len(words))
        return " ".join(public[: last + 1])
    public = _redact_words(words, found)
    if public == words:
        return command
    return " ".join(word if word.split() == [word] else shlex.quote(word) for word in public)


def _redact_words(words: Sequence[str], found: list[str]) -> list[str]:
    """Return ``words`` without secrets, and append the secrets to ``found``."""
    public: list[str] = []
    for before, word in zip(["", *words], words, strict=False):
        name, equals, value = word.partition("=")
        if (before.startswith("-") or before.endswith(":")) and _SECRET_NAME.fullmatch(before.removesuffix(":")):
            found.append(word)
            public.append(REDACTED)
        elif equals and _SECRET_NAME.fullmatch(name) and before not in _SHELL_FLAGS:
            found.append(value)
            public.append(f"{name}={REDACTED}")
        elif _looks_like_command_line(word):
            public.append(_redact_command(word, found))
        elif url := _URL_IN_WORD.search(word):
            shown, secrets = _split_secrets_from_url(url[0])
            found += secrets
            public.append(word[: url.start()] + shown)
        else:
            public.append(word)
    return public


def _looks_like_command_line(word: str) -> bool:
    """Return whether ``word`` looks like a whole command line, such as the argument of ``sh -c``."""
    return re.search(r"[ \t\r\n]", word) is not None and re.match(r"[\w+.-]+://", word) is None

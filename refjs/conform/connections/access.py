"""Parses a target URL into the addresses, the login and the TLS settings with which the suite reaches a server.

One string describes a whole target, such as ``tls://user:password@a:4222,b:4222?ca=ca.pem``. The query may hold
``nkey``, ``creds``, ``ca``, ``cert`` and ``key``, which name files, and ``tls_first=1``.
"""

import base64
import ssl
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import SplitResult, parse_qsl, quote, unquote, urlencode, urlsplit

from refjs.conform.connections.redaction import JWT, SEED, read_key_file, redact_url, split_urls
from refjs.conform.connections.tls_socket import TlsSocket
from refjs.core.account.claims import nkey
from refjs.support.input_files import check_input_file

Address = tuple[str, int]

ANY_PORT: Final = "{port}"
"""The placeholder for the port in the URL of a server that the suite starts."""
LOOPBACK: Final = "127.0.0.1"
_DEFAULT_PORT: Final = 4222
_TLS_OPTIONS: Final = ("ca", "cert", "key", "tls_first")
_OPTIONS: Final = ("nkey", "creds", *_TLS_OPTIONS)


class TargetError(Exception):
    """The target is unreachable or is not a NATS server. The exception message is one sentence."""


class Access(NamedTuple):
    """The servers of a target, and how a client connects and logs in to them."""

    addresses: tuple[Address, ...]
    login: Mapping[str, str]
    """The credentials that are the same on every connection, keyed by CONNECT field name."""
    sign: Callable[[bytes], str] | None
    """Signs the server's nonce, if the login uses an nkey."""
    tls: ssl.SSLContext | None
    tls_first: bool
    """Whether the TLS handshake precedes INFO."""


@lru_cache(32)
def access_of(url: str) -> Access:
    """Parse ``url`` and load the files that it names. Raise ``TargetError`` if the URL or a file is invalid."""
    parts, hosts = _split_target_urls(url)
    options = _parse_url_query_options(url, parts)
    login, sign = _parse_credentials(parts), None
    if files := [options[name] for name in ("creds", "nkey") if name in options]:
        if login or len(files) > 1:
            raise TargetError("Use only one login: a password, a token, an nkey or a credentials file.")
        login, sign = _read_seed_or_creds_file(files[0], needs_jwt="creds" in options)
    tls = _build_tls_context(options) if _uses_tls(parts, options) else None
    return Access(tuple(_parse_address(url, host) for host in hosts), login, sign, tls, "tls_first" in options)


def parse_url(url: str) -> Address:
    """Return the host and port of the first server in ``url``. Raise ``TargetError`` if the URL is invalid."""
    return access_of(url).addresses[0]


def url_with_login_and_options(url: str, login: tuple[str, ...], options: Mapping[str, str]) -> str:
    """Return ``url`` with more query ``options`` and with ``login``, which is a token, or a user and a password."""
    parts, hosts = _split_target_urls(url)
    userinfo = ":".join(quote(each, safe="") for each in login) or parts.netloc.rpartition("@")[0]
    return _join_url(
        parts.scheme, userinfo, ",".join(hosts), urlencode({**_parse_url_query_options(url, parts), **options})
    )


def url_with_port_placeholder(url: str) -> str:
    """Return the URL for another started server that has the same login and TLS settings as the server at ``url``."""
    if not url:
        return ""
    parts, hosts = _split_target_urls(url)
    host = hosts[0].rpartition(":")[0] if ":" in hosts[0].rpartition("]")[2] else hosts[0]
    if not _uses_tls(
        parts, _parse_url_query_options(url, parts)
    ):  # With TLS, the certificate must match the host name.
        host = LOOPBACK
    return _join_url(parts.scheme, parts.netloc.rpartition("@")[0], f"{host}:{ANY_PORT}", parts.query)


def _join_url(scheme: str, userinfo: str, hosts: str, query: str) -> str:
    authority = f"{userinfo}@{hosts}" if userinfo else hosts
    url = f"{scheme}://{authority}"
    return f"{url}?{query}" if query else url


def _invalid_url_error(url: str) -> TargetError:
    problem = f"{redact_url(url)} is not a valid address: expected nats://host:port or tls://host:port"
    if ANY_PORT in url:
        problem += f" ({ANY_PORT} works only with --start)"
    return TargetError(problem + (", with any special characters in the login percent-encoded." if "@" in url else "."))


def _split_target_urls(url: str) -> tuple[SplitResult, list[str]]:
    """Return the parts of a target and its ``host:port`` texts. Each part is taken from the first URL that has it."""
    try:
        urls = [urlsplit(each if "://" in each else f"nats://{each}") for each in split_urls(url)]
    except ValueError:
        raise _invalid_url_error(url) from None  # The original error may quote part of the password.
    if any(each.scheme not in {"nats", "tls"} or "@" in f"{each.path}{each.query}{each.fragment}" for each in urls):
        raise _invalid_url_error(url)
    merged = urls[0]._replace(
        scheme="tls" if any(each.scheme == "tls" for each in urls) else "nats",
        netloc=next((each.netloc for each in urls if "@" in each.netloc), urls[0].netloc),
        query=next((each.query for each in urls if each.query), ""),
    )
    return merged, [host for each in urls for host in each.netloc.rpartition("@")[2].split(",")]


def _parse_address(url: str, text: str) -> Address:
    try:
        parts = urlsplit(f"//{text}")
        host, port = parts.hostname, parts.port
    except ValueError:
        raise _invalid_url_error(url) from None
    if not host or port == 0:
        raise _invalid_url_error(url)
    return host, port or _DEFAULT_PORT


def _parse_url_query_options(url: str, parts: SplitResult) -> dict[str, str]:
    options = dict(parse_qsl(parts.query, keep_blank_values=True))
    if not options.keys() <= set(_OPTIONS):
        raise TargetError(f"{redact_url(url)} has an unknown option after `?`. Use only {', '.join(_OPTIONS)}.")
    if options.get("tls_first", "1") != "1":
        raise TargetError(f"{redact_url(url)}: write tls_first=1, or omit that option.")
    return options


def _parse_credentials(parts: SplitResult) -> Mapping[str, str]:
    """Return the credentials before the ``@``. A user name without a password is a token."""
    user, colon, password = parts.netloc.rpartition("@")[0].partition(":")
    if colon:
        return {"user": unquote(user), "pass": unquote(password)}
    return {"auth_token": unquote(user)} if user else {}


def _read_seed_or_creds_file(path: str, *, needs_jwt: bool) -> tuple[Mapping[str, str], Callable[[bytes], str]]:
    """Return the login in a seed file or a credentials file, and the function that signs with its seed."""
    # A user may pass the seed itself by mistake, so the error does not quote such a name.
    name = "The file for the nkey" if SEED.search(path) or JWT.search(path) else path
    try:
        text = read_key_file(path)
    except OSError as error:
        raise TargetError(f"{name}: cannot be read: {error.strerror}.") from None
    return parse_seed_or_creds(text, name, needs_jwt=needs_jwt)


def parse_seed_or_creds(text: str, name: str, *, needs_jwt: bool) -> tuple[Mapping[str, str], Callable[[bytes], str]]:
    """Return the login in the text of a seed or of credentials, and the function that signs. Errors quote ``name``."""
    try:
        from nacl.signing import SigningKey  # noqa: PLC0415 (only nkeys need this library)
    except ImportError as error:
        raise TargetError("A login with an nkey needs PyNaCl. Install it with: pip install pynacl") from error
    seed, jwt = SEED.search(text), JWT.search(text)
    try:
        role, raw = nkey.decode_seed(seed[0] if seed else "")
    except nkey.NkeyError:
        raise TargetError(f"{name}: the file has no valid nkey seed, which starts with SU.") from None
    if needs_jwt and jwt is None:
        raise TargetError(f"{name}: the file has no user JWT. For a file with only a seed, use --nkey.")
    key = SigningKey(raw)
    login = {"jwt": jwt[0]} if needs_jwt and jwt else {"nkey": nkey.encode_public_key(role, bytes(key.verify_key))}
    return login, lambda nonce: base64.urlsafe_b64encode(key.sign(nonce).signature).decode().rstrip("=")


def _uses_tls(parts: SplitResult, options: Mapping[str, str]) -> bool:
    return parts.scheme == "tls" or any(name in options for name in _TLS_OPTIONS)


def _build_tls_context(options: Mapping[str, str]) -> ssl.SSLContext:
    if "key" in options and "cert" not in options:
        raise TargetError("A TLS key needs its certificate. Pass both --tlscert and --tlskey.")
    try:
        if options.get("ca"):
            check_input_file(options["ca"])
        context = ssl.create_default_context(cafile=options.get("ca"))
    except (OSError, ValueError) as error:
        raise TargetError(f"{options.get('ca')}: {_describe_file_error(error, 'a PEM certificate')}.") from error
    context.sslsocket_class = TlsSocket
    # Official clients accept certificates that lack the extensions which Python 3.13 demands.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if "cert" in options:
        try:
            for name in options.keys() & {"cert", "key"}:
                check_input_file(options[name])
            context.load_cert_chain(options["cert"], options.get("key"), password="")
        except (OSError, ValueError) as error:
            wanted = "a PEM certificate with a matching, unencrypted key"
            raise TargetError(f"{options['cert']} or its key: {_describe_file_error(error, wanted)}.") from error
    return context


def _describe_file_error(error: Exception, wanted: str) -> str:
    unreadable = isinstance(error, OSError) and not isinstance(error, ssl.SSLError)
    return f"cannot be read: {getattr(error, 'strerror', '')}" if unreadable else f"expected {wanted}"

"""Reads a secret from where a setting of the ``nats`` command says that it is kept. No error quotes a secret."""

import base64
import os
import re
import subprocess
from typing import Final

from refjs.conform.connections.access import TargetError
from refjs.conform.connections.redaction import JWT, SEED
from refjs.explain.live.fields import Fields
from refjs.explain_rules.phrases import backtick, printable
from refjs.support.input_files import read_input_file

_REFERENCE: Final = re.compile(
    r"(?P<scheme>env|file|op|nsc)://(?P<place>.*)|data:(?P<header>[^,]*),?(?P<data>.*)", re.IGNORECASE | re.DOTALL
)
_VARIABLE: Final = re.compile(r"\$(?:\{([^}\0=]+)\}|(\w+))", re.ASCII)
_FILE_MAX: Final = 1 << 20
_PROGRAM_SECONDS: Final = 120
"""A secret store may ask its user to unlock it."""


def is_public_reference(value: str) -> bool:
    """Return whether a value only says where a secret is kept, in a way that holds in any directory."""
    found = _REFERENCE.fullmatch(value)
    if not found or not found["scheme"]:
        return False
    return found["scheme"].lower() != "file" or expand_variables(found["place"]).startswith(("/", "~"))


def find_path(value: str, setting: str) -> str:
    """Return the path that a setting names."""
    found = _REFERENCE.fullmatch(value)
    if found and (found["scheme"] or "").lower() != "file":
        raise TargetError(f"The setting `{setting}` must name a file.")
    path = expand_variables(found["place"]) if found else value
    return os.path.expanduser(path)  # noqa: PTH111 - ``Path`` raises for an unknown user


def expand_variables(path: str) -> str:
    """Replace ``$NAME`` and ``${NAME}`` as the ``nats`` command does, for which an unset variable is empty."""
    return _VARIABLE.sub(lambda found: os.environ.get(found[1] or found[2], ""), path)


def read_secret(value: str, setting: str) -> str:
    """Return the secret of a setting. ``creds`` and ``nkey`` name a file by default, and the others are literal."""
    found = None if setting == "user" else _REFERENCE.fullmatch(value)
    if found is None:
        return _read_file(find_path(value, setting), setting) if setting in ("creds", "nkey") else value
    scheme, place = (found["scheme"] or "data").lower(), found["place"]
    if scheme == "env":
        if not (secret := os.environ.get(place, "")):
            raise TargetError(f"The variable {backtick(place)}, which holds the `{setting}`, is not set.")
    elif scheme == "file":
        secret = _read_file(find_path(value, setting), setting)
    elif scheme == "op":
        secret = _run_program("op", "read", f"op://{place}")
    elif scheme == "nsc":
        secret = _read_file(read_nsc_profile(place)["creds"], setting)
    else:
        secret = _decode_data(found["header"], found["data"], setting)
    return secret.rstrip("\r\n")


def read_nsc_profile(user: str) -> dict[str, str]:
    """Return the credentials file of a user of ``nsc``, and the URL of its operator if that has one."""
    profile = Fields.from_json(_run_program("nsc", "generate", "profile", f"nsc://{user.removeprefix('nsc://')}"))
    if not (creds := profile.get_string("user_creds")):
        raise TargetError(f"nsc has no credentials for {backtick(user)}. Name an operator, an account and a user.")
    url = ",".join(profile["operator"].get_strings("service"))
    return {"creds": creds} | ({"url": url} if url else {})


def _decode_data(header: str, data: str, setting: str) -> str:
    try:
        if "base64" in map(str.strip, header.split(";")):
            return base64.b64decode(data, validate=True).decode()
    except ValueError:
        pass
    raise TargetError(f"The `{setting}` is not a valid data URL. Write data:;base64, and then the encoded text.")


def _read_file(path: str, setting: str) -> str:
    try:
        return read_input_file(path, _FILE_MAX).decode(errors="replace").replace("\r\n", "\n")
    except (OSError, ValueError) as error:
        # A user may pass the secret itself by mistake.
        name = f"The file for the `{setting}`" if SEED.search(path) or JWT.search(path) else printable(path)
        raise TargetError(f"{name}: cannot be read: {getattr(error, 'strerror', 'invalid name')}.") from None


def _run_program(*words: str) -> str:
    shown = backtick(" ".join(words))
    try:
        ran = subprocess.run(words, capture_output=True, timeout=_PROGRAM_SECONDS, check=False)  # noqa: S603 - no shell
    except OSError, ValueError:
        raise TargetError(f"{shown} cannot be run. Install {words[0]}, and put it on PATH.") from None
    except subprocess.TimeoutExpired:
        raise TargetError(f"{shown} did not finish within {_PROGRAM_SECONDS} s.") from None
    if ran.returncode:
        raise TargetError(f"{shown} exited with code {ran.returncode}. Run it yourself to see why.")
    return ran.stdout.decode(errors="replace")

"""Extracts the JetStream API endpoint from a request's subject."""

import re
from typing import Final

PUBLISH: Final = "publish"
_API: Final = "$JS.API."
_WORD: Final = re.compile(r"[A-Z]{3,}")


def api_endpoint_of_subject(subject: str) -> str:
    """Return the API endpoint in ``subject``, or ``PUBLISH`` if the subject is not an API subject.

    For example, the endpoint of ``$JS.API.STREAM.MSG.GET.ORDERS`` is ``STREAM.MSG.GET``.
    """
    if not subject.startswith(_API):
        return PUBLISH
    words: list[str] = []
    for token in subject.removeprefix(_API).split("."):
        if _WORD.fullmatch(token) is None:
            break
        words.append(token)
    return ".".join(words)

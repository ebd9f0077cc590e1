"""Pagination of list responses (STR-API-014)."""

from typing import Final

from refjs.core.api_json.answers import Page

NAMES_PAGE: Final = 1024
"""The maximum number of names in one NAMES response."""

LIST_PAGE: Final = 256
"""The maximum number of streams or consumers in one LIST response."""


def page_of(names: list[str], offset: int, limit: int) -> tuple[Page, list[str]]:
    """Return the ``total``, ``offset`` and ``limit`` of a list response, and the names on the requested page.

    An offset beyond the end of the list is reduced to the length of the list.
    """
    offset = min(offset, len(names))
    return Page(len(names), offset, limit), names[offset : offset + limit]

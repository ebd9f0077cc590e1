"""Describes an error of ``make search``. This module imports no part of refjs, so it loads if refjs is broken."""

import traceback
from pathlib import Path


def describe_error(error: Exception) -> str:
    """Return one line that names an error and the place that raised it."""
    place = traceback.extract_tb(error.__traceback__)[-1]
    text = str(error).partition("\n")[0].rstrip(".")
    return f"{type(error).__name__} at {Path(place.filename).name}:{place.lineno}: {text}."

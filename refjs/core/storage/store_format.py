"""The format version of a whole store, and the marker files that record it.

Versions 0.1.0 and 0.2.0 know no marker, and would treat the logs of a later format as damaged. The marker is therefore
named like a metadata log and a Raft log that are encrypted with an unknown key, which makes those versions refuse to
start before they change any file.

No file of the store is directly in its root directory, because nats-server deletes such files when it starts.

See docs/internals/storage.md.
"""

from typing import Final

from refjs.core.storage.cipher import WrongKey
from refjs.core.storage.disk import Disk

FORMAT: Final = 12
"""A release raises the format by at most one (docs/internals/contributing.md)."""
MARKERS: Final = "meta~format.d/"
CONVERTING: Final = f"{MARKERS}converting"
"""The marker of a store in which some files may still have an earlier format."""
FROM_FORMAT_5: Final = f"{MARKERS}from~5"
"""The marker of a store that 0.3.0 or an earlier version has used, and whose entries 0.4.0 has not replayed."""
STANDALONE_META: Final = "meta.d/"
"""The directory of a standalone server's metadata log. An account name cannot contain a dot, so there is no clash."""
_MARKER: Final = f"{MARKERS}log~"
_TEXT: Final = b"This store has format %d. Earlier versions of refjs cannot open it.\n"


def find_stored_format(markers: list[str]) -> int:
    """Return the format that the files ``markers`` name, or 0. Raise ``WrongKey`` if it is a later format."""
    marked = [name.removeprefix(_MARKER) for name in markers]
    latest = max([int(each) for each in marked if each.isascii() and each.isdigit()], default=0)
    if latest > FORMAT:
        raise WrongKey(f"the store was written by a later version of refjs (format {latest}, supported: {FORMAT})")
    return latest


def write_format_marker(disk: Disk) -> None:
    """Mark the store with the current format."""
    disk.append(f"{_MARKER}{FORMAT}", _TEXT % FORMAT)


def is_old_metadata_log(name: str) -> bool:
    """Return whether ``name`` is a metadata log of formats 1 to 4, which have no marker that would identify them."""
    return name.startswith("meta") and name.endswith(".log") and "/" not in name

"""In every block, refjs knows exactly the setting names that nats-server knows.

``test_config_blocks.py`` compares the values of the names that ``BLOCKS`` lists. This module tries every candidate name
in every block. The candidates are the names of all blocks, and the short string literals of nats-server's option parser
if Go's module cache has it.
"""

import re
import shutil
import subprocess
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Final

import pytest

from tests.differential.config.conf_checker import real_verdict
from tests.differential.config.verdicts import our_verdict
from tests.released_server import MODULE
from tests.support.conf_blocks import BLOCKS

pytestmark = pytest.mark.peer("2.15.4")

_UNKNOWN: Final = re.compile(r'[Uu]nknown field (?:name )?"(\w+)"')
_REPEATED: Final = {
    "tls {{ {} }}": ("leafnodes {{ remotes: [ {} ] }}", "{{ tls {{ {} }} }}"),
    "tls {{ certs: [ {{ {} }} ] }}": ("leafnodes {{ remotes: [ {} ] }}", "{{ tls {{ certs: [ {{ {} }} ] }} }}"),
    "mappings {{ foo: [ {{ destination: bar, {} }} ] }}": ("mappings {{ foo: [ {} ] }}", "{{ {} }}"),
}
"""The blocks in which nats-server stops at the first unknown name, as array elements that it checks one by one."""
_FREE_FORM: Final = ("resolver {{ {} }}", "mappings {{ {} }}", "accounts {{ A {{ exports [ {{ service: foo, latency")
"""The blocks in which any name is allowed."""


@cache
def collect_candidates() -> set[str]:
    """Return every word that may be the name of a setting."""
    words = {name for names in BLOCKS.values() for name in names.split() if name.isidentifier()}
    if shutil.which("go") is not None:
        found = subprocess.run(["go", "env", "GOMODCACHE"], capture_output=True, text=True, timeout=60, check=False)
        parser = Path(found.stdout.strip(), MODULE, "server", "opts.go")
        if parser.exists():
            words |= set(re.findall(r'"([a-z][a-z0-9_]+)"', parser.read_text(encoding="utf-8")))
    return words - {"include"}


def write_config(frame: str, names: list[str]) -> str:
    """Return a configuration that sets all ``names`` in the block ``frame``."""
    outer, each = _REPEATED.get(frame, (frame, "{}"))
    return outer.format("\n" + "".join(each.format(f"{name}: x") + "\n" for name in names)) + "\n"


@pytest.mark.req("CFG-GRM-006")
@pytest.mark.parametrize("frame", [each for each in BLOCKS if not each.startswith(_FREE_FORM)])
def test_refjs_and_nats_server_know_the_same_setting_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, frame: str
) -> None:
    """nats-server rejects all the names that refjs rejects, and knows each unlisted name that refjs knows."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "t.conf"

    def find_unknown(judge: Callable[[Path], str], names: set[str]) -> set[str]:
        path.write_text(write_config(frame, sorted(names)))
        return set(_UNKNOWN.findall(judge(path)))

    candidates = collect_candidates() - {*BLOCKS[frame].split(), *re.findall(r"\w+", frame)}
    unknown = find_unknown(our_verdict, candidates)
    assert len(unknown) > len(candidates) - 20
    assert unknown - find_unknown(real_verdict, unknown) == set()
    assert [name for name in candidates - unknown if find_unknown(real_verdict, {name})] == []

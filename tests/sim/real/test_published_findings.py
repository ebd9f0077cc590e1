"""The reproductions of the published failures of nats-server."""

import os
import socket
import subprocess
from pathlib import Path
from typing import Final

import pytest

ROOT: Final = Path(__file__).parents[3]
FOLDER: Final = ROOT / "examples/real_clusters/findings"


def test_page_has_the_headline_and_a_link_for_every_script() -> None:
    """Each row links to the script that has its headline, and the printed steps are those of a script."""
    page, scripts = (ROOT / "docs/study-failures/findings.md").read_text(), {*FOLDER.glob("*.sh")}
    scripts.remove(FOLDER / "cluster.sh")
    assert len(scripts) == 11
    for script in scripts:
        harm = script.read_text().splitlines()[1].removeprefix("# ").removesuffix(".")
        [row] = [line for line in page.splitlines() if line.startswith(f"| {harm} |")]
        assert f"(../../{script.relative_to(ROOT).as_posix()})" in row
    steps = (FOLDER / "replayed_delete.sh").read_text().partition("\n\n")[2]
    assert f"```text\n{steps}```" in page


@pytest.mark.skipif(os.name != "posix", reason="the scripts need bash")
def test_script_starts_nothing_if_one_of_its_ports_is_in_use(tmp_path: Path) -> None:
    """Its purges and deletions could otherwise reach another server. The test holds the first port that it probes."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        settings = {"PORT": str(port - 1), "TMPDIR": str(tmp_path), "NATS_SERVER": "false"}
        command = ["bash", str(FOLDER / "undone_purge.sh")]
        done = subprocess.run(command, env=os.environ | settings, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (3, f"Port {port} is in use; set PORT.\n")
    assert list(tmp_path.iterdir()) == []

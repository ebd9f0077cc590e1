"""Builds the Dockerfile with Buildah, and runs the image in Linux namespaces. Neither step needs a daemon."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from refjs.testing.peer import ServerProcess, built_nats_server

ROOT: Final = Path(__file__).parents[2]
_PACKAGES: Final = "ca-certificates"
_PATH: Final = "/usr/local/bin:/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
_START: Final = """
set -e
lower=$1 user=$2
shift 2
mkdir -p upper work root
mount -t overlay overlay -o "lowerdir=$lower,upperdir=upper,workdir=work" root
mount -t proc proc root/proc
mount --rbind /dev root/dev
ip link set lo up
echo '127.0.0.1 localhost' >root/etc/hosts
while [ "$1" != -- ]; do
    if [ -d "$1" ]; then mkdir -p "root$2"; fi
    mount --bind "$1" "root$2"
    shift 2
done
shift
exec env -u TMPDIR chroot --userspec="$user" root "$@"
"""
"""Runs as PID 1 of the new namespaces. Its arguments are the image, the user, the mounts, ``--`` and the command."""


@dataclass(frozen=True)
class Image:
    """The files of an image, and its settings as the OCI format has them."""

    root: Path
    settings: Mapping[str, Any]


def build_base_archive() -> Path:
    """Return an archive of Debian 12. With this Python added, it stands in for ``python:3.15-slim``."""
    archive = built_nats_server().with_name("bookworm.tar")
    if not archive.exists():
        archive.parent.mkdir(parents=True, exist_ok=True)
        partial = archive.with_suffix(f".{os.getpid()}.tar")
        subprocess.run(["mmdebstrap", "--variant=apt", f"--include={_PACKAGES}", "bookworm", partial], check=True)
        partial.rename(archive)
    return archive


def build_image(folder: Path, core: str) -> Image:
    """Build the Dockerfile, and keep all of Buildah's files in ``folder``."""

    def run_buildah(*arguments: str | Path) -> str:
        storage = ["--root", folder / "root", "--runroot", folder / "run", "--storage-driver", "vfs"]
        done = subprocess.run(["buildah", *storage, *arguments], check=False, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    base = run_buildah("from", "scratch")
    run_buildah("add", base, build_base_archive(), "/")
    python = Path(sys.executable).resolve().parents[1]
    run_buildah("add", base, python, python)
    run_buildah("config", "--env", f"PATH={python}/bin:{_PATH}", base)
    # The official image's OpenSSL reads Debian's certificates. That of this Python may have its own.
    run_buildah("config", "--env", "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt", base)
    run_buildah("commit", "--rm", base, "localhost/python")
    run_buildah(
        *("build", "--isolation", "chroot", "--pull-never", "--tag", "localhost/refjs"),
        *("--volume", "/etc/ssl/certs:/etc/ssl/certs:ro"),  # A package mirror may have a private authority.
        *("--build-arg", "PYTHON_IMAGE=localhost/python", "--build-arg", f"REFJS_CORE={core}", ROOT),
    )
    settings = json.loads(run_buildah("inspect", "--type", "image", "localhost/refjs"))["OCIv1"]["config"]
    return Image(Path(run_buildah("mount", run_buildah("from", "--pull-never", "localhost/refjs"))), settings)


class Container(ServerProcess):
    """The image's entrypoint as PID 1, on a network that has only a loopback interface.

    ``mounts`` maps paths in the container to files or directories. ``user`` overrides the image's user.
    """

    def __init__(
        self,
        image: Image,
        command: str = "",
        *,
        mounts: Mapping[str, Path] | None = None,
        user: str = "",
        variables: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__()
        self._image = image
        self._command = command.split()
        self._mounts = [each for inside, outside in (mounts or {}).items() for each in (str(outside), inside)]
        self._user = user or image.settings.get("User") or "0:0"
        self._variables = variables or {}

    def program(self) -> list[str]:
        return [
            *("unshare", "--mount", "--net", "--pid", "--kill-child", "sh", "-c", _START, "sh"),
            *(str(self._image.root), self._user, *self._mounts, "--"),
            *(*self._image.settings["Entrypoint"], *self._command),
        ]

    def environment(self) -> dict[str, str]:
        return {**dict(each.split("=", 1) for each in self._image.settings["Env"]), **self._variables}

    def _command_line_flags(self) -> list[str]:
        return []

    def _find_first_process(self) -> int:
        return int(Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text())

    def send_signal(self, number: signal.Signals) -> None:
        os.kill(self._find_first_process(), number)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int | None:
        if self.running:
            self.send_signal(number)
        return self.wait()

    def run_script(self, script: str, text: bytes = b"", *, may_be_killed: bool = False) -> str:
        """Run a shell script in the container, as ``docker exec`` does, and return its output."""
        enter = ["nsenter", "--target", str(self._find_first_process()), "--mount", "--net", "--pid", "--root", "--wd"]
        done = subprocess.run(
            [*enter, "sh", "-c", script], input=text, env=self.environment(), capture_output=True, check=False
        )
        is_killed = done.returncode in (-signal.SIGKILL, 128 + signal.SIGKILL)
        assert done.returncode == 0 or (may_be_killed and is_killed), f"{done}\n{self.log}"
        return done.stdout.decode()

"""A headless Chromium for testing pages. It opens files, evaluates scripts, and sends pointer, wheel and key events."""

import json
import os
import re
import signal
import subprocess
import time
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, final

from websockets.sync.client import ClientConnection, connect

from tests.support.toolchains import chromium

_TIMEOUT_SECONDS: Final = 60
_SPECIAL_KEYS: Final[dict[str, dict[str, object]]] = {
    "Tab": {"windowsVirtualKeyCode": 9},
    "Escape": {"windowsVirtualKeyCode": 27},
    "Enter": {"windowsVirtualKeyCode": 13, "text": "\r"},
}
_LISTENING: Final = re.compile(r"DevTools listening on (ws://\S+)")


@contextmanager
def browser(home: Path, *, size: tuple[int, int] = (1280, 900)) -> Iterator[Browser]:
    """Start a browser with one page that keeps its files in ``home``, and kill all its processes afterwards."""
    options = (
        *("--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--remote-debugging-port=0"),
        *("--allow-file-access-from-files", "--disable-background-networking", "--disable-component-update"),
        *("--disable-quic", "--no-first-run", "--disable-sync"),
    )
    with subprocess.Popen(
        [chromium(), *options, f"--user-data-dir={home}", f"--window-size={size[0]},{size[1]}", "about:blank"],
        env={**os.environ, "HOME": str(home)},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            assert process.stderr is not None
            found = next((found for line in process.stderr if (found := _LISTENING.search(line))), None)
            assert found is not None, "the browser ended before it listened"
            with connect(found[1], max_size=None, open_timeout=_TIMEOUT_SECONDS) as socket:
                yield Browser(socket, size)
        finally:
            os.killpg(process.pid, signal.SIGKILL)


@final
class Browser:
    """One page of a running browser, driven through its debugging port."""

    def __init__(self, socket: ClientConnection, size: tuple[int, int]) -> None:
        self.errors: list[str] = []
        """The errors that the page's scripts have raised."""
        self._socket = socket
        self._last = 0
        self._session = ""
        # A full Chromium accepts a size only for a new window.
        window = {"newWindow": True, "width": size[0], "height": size[1]}
        target = self._call("Target.createTarget", url="about:blank", **window)["targetId"]
        self._session = str(self._call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"])
        self._call("Runtime.enable")

    def visit(self, address: str) -> None:
        """Navigate to an address without waiting for it to load."""
        self._call("Page.navigate", url=address)

    def open(self, page: Path | str) -> None:
        """Open a file or a URL, and wait until its script sets ``data-ready`` on the root element."""
        self.visit(page.as_uri() if isinstance(page, Path) else page)
        self.wait_for("document.documentElement?.dataset.ready === 'yes'")

    def wait_for(self, condition: str) -> None:
        """Wait until a JavaScript expression is true."""
        until = time.monotonic() + _TIMEOUT_SECONDS
        while not self.ask(condition):
            assert time.monotonic() < until, f"{condition} stayed false: {self.errors}"
            time.sleep(0.02)

    def ask(self, expression: str) -> object:
        """Return the value of a JavaScript expression, awaiting it if it is a promise."""
        answer = self._call("Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        result = answer["result"]
        assert isinstance(result, dict)
        return result.get("value")

    def frame(self) -> None:
        """Wait until the page has drawn its pending changes."""
        self.ask("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(() => done(1))))")

    def pointer(self, kind: str, x: float, y: float, **more: object) -> None:
        """Send a pointer event: ``mouseMoved``, ``mousePressed``, ``mouseReleased`` or ``mouseWheel``."""
        self._call("Input.dispatchMouseEvent", type=kind, x=x, y=y, **more)
        self.frame()

    def key(self, key: str) -> None:
        """Press and release a key."""
        text = {"text": key} if len(key) == 1 else _SPECIAL_KEYS.get(key, {})
        self._call("Input.dispatchKeyEvent", type="keyDown", key=key, **text)
        self._call("Input.dispatchKeyEvent", type="keyUp", key=key)
        self.frame()

    def click(self, selector: str, count: int = 1) -> None:
        """Scroll to the first element that matches, and click ``count`` times at its left edge without moving."""
        box = self.ask(
            f"(each => (each.scrollIntoView({{block: 'nearest'}}), each.getClientRects()[0].toJSON()))"
            f"(document.querySelector({json.dumps(selector)}))"
        )
        assert isinstance(box, dict)
        for number in range(1, count + 1):
            for kind in ("mousePressed", "mouseReleased"):
                self.pointer(kind, box["x"] + 5, box["y"] + 8, button="left", clickCount=number)

    def type_text(self, selector: str, text: str) -> None:
        """Replace the text of an input field, and leave the focus in it."""
        self.ask(f"(each => (each.focus(), each.select()))(document.querySelector({json.dumps(selector)}))")
        self._call("Input.insertText", text=text)

    def resize(self, width: int, height: int) -> None:
        """Give the page this size, which can be smaller than the smallest window."""
        self._call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.frame()

    def dark(self) -> None:
        """Prefer dark colours from now on."""
        features = [{"name": "prefers-color-scheme", "value": "dark"}]
        self._call("Emulation.setEmulatedMedia", features=features)
        self.frame()

    def picture(self, path: Path) -> None:
        """Write what the page shows to a PNG file."""
        data = self._call("Page.captureScreenshot", format="png")["data"]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b64decode(str(data)))

    def _call(self, method: str, **parameters: object) -> dict[str, object]:
        self._last += 1
        session = {"sessionId": self._session} if self._session else {}
        self._socket.send(json.dumps({"id": self._last, "method": method, "params": parameters, **session}))
        while True:
            answer = json.loads(self._socket.recv(timeout=_TIMEOUT_SECONDS))
            if answer.get("method") == "Runtime.exceptionThrown":
                self.errors.append(str(answer["params"]["exceptionDetails"]))
            if answer.get("id") == self._last:
                assert "error" not in answer, f"{method}: {answer['error']}"
                return dict(answer["result"])

"""The driver of nats-py with one defect, which its argument names."""

import asyncio
import os
import sys
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[2] / "drivers" / "python"))
import driver

DEFECT, emit = sys.argv[1], driver.emit


def emit_wrongly(event: str, data: Any = "", **fields: Any) -> None:  # noqa: ANN401
    if DEFECT == "declares-nothing":  # Such were all drivers before the protocol had extensions.
        emit(event, data, **{name: each for name, each in fields.items() if name in ("seqs", "values")})
    elif DEFECT in ("dawdles", "quits") and data == b"m6" and BrokenDriver.current.nc.stats["reconnects"]:
        asyncio.get_running_loop().call_later(3, emit, event, data) if DEFECT == "dawdles" else quit_with_error()
    elif event != "message" or data != (b"m2" if DEFECT == "skips" else b"m3"):
        emit(event, data, **fields)
    elif DEFECT in ("ends", "repeats", "invents"):
        emit(*{"ends": ("end",), "repeats": (event, b"m1"), "invents": (event, b"<b>\x1b[2J")}[DEFECT])
    elif DEFECT == "prints":
        print("debug: got a message", flush=True)
    elif DEFECT == "crashes":
        print("OverflowError: too much", file=sys.stderr, flush=True)
        os._exit(7)
    elif DEFECT not in ("skips", "stalls"):
        emit(event, data)


def quit_with_error() -> None:
    emit("error", "too many reconnects")
    emit("end")


class BrokenDriver(driver.Driver):
    current: BrokenDriver

    def __init__(self) -> None:
        BrokenDriver.current = self

    async def fetch(self, **fields: object) -> None:
        await super().fetch(**fields)
        if DEFECT == "abandons":
            await self.nc.publish(self.consumer._nms, b'{"batch":1,"expires":60000000000}', self.consumer._deliver)
            await self.nc.flush()

    async def stop(self, **fields: object) -> None:
        if DEFECT == "hangs":
            await asyncio.Event().wait()
        elif DEFECT == "spins":
            await asyncio.gather(*(self.nc.request("$JS.API.INFO") for _ in range(100)))
        elif DEFECT == "garbles":
            await self.nc._send_command(b"PUB orders\r\n")
            await self.nc.flush()
        elif DEFECT != "leaks" or not self.nc.stats["reconnects"]:
            await super().stop(**fields)


driver.emit, driver.Driver = emit_wrongly, BrokenDriver
asyncio.run(driver.main())

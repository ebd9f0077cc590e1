"""Data for the web page, and a running ``refjs explain --web``."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import nats


async def fill_bucket(url: str) -> None:
    """Create a bucket with a deleted key, and with a key whose second revision has secrets in its headers."""
    client = await nats.connect(url)
    stream = client.jetstream(timeout=60)
    bucket = await stream.create_key_value(bucket="prices", history=5)
    await bucket.put("tea", b"cheap")
    headers = {"Trace": "t-1", "X-Api-Key": "hunter2", "Forwarded": "Bearer hunter2"}
    await stream.publish("$KV.prices.tea", b"costly", headers=headers)
    await bucket.delete("milk")
    await client.close()


@contextmanager
def serve_page(url: str, *flags: str) -> Iterator[str]:
    """Run the command and yield the address that it prints. Check that Ctrl-C ends it quietly."""
    # A background job inherits an ignored SIGINT.
    program = "import runpy, signal; signal.signal(signal.SIGINT, signal.default_int_handler); "
    program += "runpy.run_module('refjs', None, '__main__')"
    command = [sys.executable, "-c", program, "explain", url, "--web", *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            line = process.stdout.readline()
            assert line, process.communicate()
            yield line.split()[-1]
            process.send_signal(signal.SIGINT)
            assert (process.communicate(timeout=60)[1], process.returncode) == ("Press Ctrl-C to stop.\n", 0)
        finally:
            process.kill()

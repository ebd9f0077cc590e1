"""Password checks do not block other work that runs in threads."""

import asyncio

import bcrypt

from refjs.server.machine.password_pool import PasswordPool

_CROWD = 200


def test_burst_of_bcrypt_checks_does_not_block_the_default_executor() -> None:
    """A job in the loop's default executor finishes while password checks are still queued."""

    async def log_in() -> bool:
        pool = PasswordPool()
        digest = bcrypt.hashpw(b"secret", bcrypt.gensalt(4))
        checks = [pool.verify_password(digest, b"secret") for _ in range(_CROWD)]
        await asyncio.get_running_loop().run_in_executor(None, int)
        is_waiting = not checks[-1].done()
        assert await checks[0]
        pool.close()
        return is_waiting

    assert asyncio.run(log_in())

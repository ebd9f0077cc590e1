"""nats-server's default host and ports, and the port number that requests a free port."""

from typing import Final

DEFAULT_PORT: Final = 4222
DEFAULT_LEAF_PORT: Final = 7422
DEFAULT_ROUTE_PORT: Final = 6222
RANDOM_PORT: Final = -1
ANY_HOST: Final = "0.0.0.0"  # noqa: S104 (nats-server's default: all interfaces)
LOOPBACK: Final = "127.0.0.1"

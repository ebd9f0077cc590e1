"""refjs: a formally tested reference implementation of NATS JetStream.

``docs/architecture.md`` describes the layers. A layer imports only from the layers below it.
"""

__version__ = "0.3.0"

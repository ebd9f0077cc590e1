"""refjs: NATS JetStream as a formally tested reference implementation.

``docs/architecture.md`` shows the layers; imports point downwards only.
"""

__version__ = "0.3.0"

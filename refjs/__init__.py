"""refjs: a formally tested reference implementation of NATS JetStream.

``docs/internals/README.md`` describes how the refjs packages are organized into layers. A package may import only from
packages in lower layers.
"""

__version__ = "0.4.0"

"""refjs: a formally tested reference implementation of NATS JetStream.

- ``reference`` states the rules of JetStream in short, plain Python. Read it first.
- ``core`` is the complete, deterministic implementation. It has no clock, randomness, I/O or threads.
- ``server`` runs the core on real sockets and files (``refjs serve``).
- ``conform``, ``explain``, ``models`` and ``oracle`` are the commands of those names, and ``cli`` starts them.
- ``control`` (``refjs ctl``) and ``testing`` provide servers for tests.
- ``sim_app`` has the parts of ``refjs sim app`` that need no simulator.
- ``configuration`` parses the configuration files of nats-server.
- ``explain_rules`` has the rules with which ``explain`` and the test servers explain a server's decisions.
- ``broker`` and ``raft`` re-export the public API of the core.
- ``search`` and ``support`` are shared by the tools.

docs/internals/README.md describes the layers. A package may import only from packages in lower layers.
"""

__version__ = "0.7.0"

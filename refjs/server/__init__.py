"""The asyncio layer around the deterministic core: sockets, the real clock, flags and signals.

``server.Server`` is an in-process server that consists of one broker and its listeners. ``event_loop`` passes events to
the broker and executes the resulting effects. ``connection`` holds the code shared by all connection types. ``listen``,
``listeners``, ``websocket_listener`` and ``monitor_listener`` open the sockets. ``reload`` compares two configurations,
and ``current_config`` holds the one that all of these read.

- ``commands``: nats-server's command line and the ``refjs serve`` process
- ``settings``: the conversion of parsed configuration values to server options
- ``layers``: the TLS and WebSocket layers between a socket and a connection
- ``links``: route and leaf node connections to other servers
- ``machine``: access to files, the clock, memory and cryptography
- ``store``: the checks and repairs before a store directory is opened
- ``log``: the server log
"""

"""The TLS and WebSocket layers between a socket and a connection.

``transport`` defines how layers are stacked. ``tls_layer`` and ``tls_client`` are the server and client sides of TLS,
and both use the SSL contexts from ``tls``. ``websocket_layer`` and ``websocket_client`` are the server and client sides
of WebSocket. ``websocket_upgrade`` validates the upgrade request, and ``websocket_frames`` encodes and decodes frames.
``http_requests`` parses HTTP requests for WebSocket upgrades and for monitoring.
"""

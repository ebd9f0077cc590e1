"""The server log.

``logs`` writes nats-server's log format, ``json_lines`` writes JSON, and ``protocol_trace`` implements ``-V``.
"""

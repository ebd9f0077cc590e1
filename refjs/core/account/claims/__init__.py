"""The signed JWT claims that describe operators, accounts and users (PRO-AUT-004).

- ``jwt`` and ``nkey`` parse tokens and keys.
- ``claim_token`` converts tokens to typed records.
- ``trust`` determines which operators are trusted.
- ``claimed_config`` converts claims to server configuration.
- The ``*_errors`` modules validate claims.
"""

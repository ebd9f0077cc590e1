"""Unit tests of the asyncio server."""

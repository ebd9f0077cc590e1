"""The judge ``routes``: a client gets the same replies through any route as next to its streams."""

from tests.search.routes.judge import JUDGE

__all__ = ["JUDGE"]

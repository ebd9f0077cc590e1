"""Reports that describe a server's bugs to its developers and include scripts to reproduce them."""

from __future__ import annotations

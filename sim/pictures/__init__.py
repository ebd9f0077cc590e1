"""Presentations of a run: ``timeline`` draws it, ``story`` describes it in text, and ``figures`` has notebook plots."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sim.pictures.figures import COLORS, holdings, legend, logs, panels, shares
    from sim.pictures.timeline import draw
else:
    from refjs.support.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "sim",
        {
            "sim.pictures.figures": ("COLORS", "holdings", "legend", "logs", "panels", "shares"),
            "sim.pictures.timeline": ("draw",),
        },
    )

__all__ = ["COLORS", "draw", "holdings", "legend", "logs", "panels", "shares"]

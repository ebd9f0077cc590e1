"""Pictures of a run: ``timeline`` draws it, and ``figures`` has notebook plots.

``sequence`` draws a few messages as a sequence diagram, ``sweeps`` compares the runs of a sweep, and ``inline`` shows
the HTML report in a notebook.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sim.pictures.figures import COLORS, holdings, legend, logs, panels, shares
    from sim.pictures.inline import inline_report
    from sim.pictures.sequence import Arrow, arrows, sequence_diagram
    from sim.pictures.sweeps import compare
    from sim.pictures.timeline import draw
else:
    from refjs.support.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "sim",
        {
            "sim.pictures.figures": ("COLORS", "holdings", "legend", "logs", "panels", "shares"),
            "sim.pictures.inline": ("inline_report",),
            "sim.pictures.sequence": ("Arrow", "arrows", "sequence_diagram"),
            "sim.pictures.sweeps": ("compare",),
            "sim.pictures.timeline": ("draw",),
        },
    )

__all__ = [
    "COLORS",
    "Arrow",
    "arrows",
    "compare",
    "draw",
    "holdings",
    "inline_report",
    "legend",
    "logs",
    "panels",
    "sequence_diagram",
    "shares",
]

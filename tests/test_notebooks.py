"""``make notebooks`` notices stored outputs that are out of date."""

from __future__ import annotations

import base64
import io

from nbformat import NotebookNode, v4
from PIL import Image

from tests.tools.notebooks import differences


def notebook(text: str, *dots: tuple[int, int]) -> NotebookNode:
    """Return a notebook that prints ``text`` and has one figure for each dot, given as its position and grey level."""
    outputs = [v4.new_output("stream", text=text)]
    for position, shade in dots:
        image, png = Image.new("L", (900, 300), 255), io.BytesIO()
        image.paste(shade, (position, 0, position + 5, 5))
        image.save(png, "PNG")
        outputs.append(v4.new_output("display_data", {"image/png": base64.b64encode(png.getvalue()).decode()}))
    return v4.new_notebook(cells=[v4.new_code_cell(outputs=outputs)])


def test_changed_outputs_are_reported() -> None:
    """A changed number, a moved dot and a missing figure are differences, but a slightly different shade is not."""
    stored = notebook("3 lost", (10, 0))

    assert differences(stored, notebook("3 lost", (10, 20))) == []
    assert differences(stored, notebook("4 lost", (10, 0)))[-2:] == ["-3 lost", "+4 lost"]
    assert differences(stored, notebook("3 lost", (50, 0))) == ["figure 1 has changed"]
    assert differences(stored, notebook("3 lost"))[-1] == "1 figures are stored, but the notebook draws 0"

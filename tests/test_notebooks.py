"""``make notebooks`` notices outdated outputs, and the notebooks stay true with other parameters."""

import base64
import io
from pathlib import Path

import nbformat
import pytest
from nbformat import NotebookNode, v4
from PIL import Image

from tools.notebooks import OTHER, SOURCES, check_layout, differences, run_with_other_parameters, set_parameters

PATHS = sorted(SOURCES.glob("*.ipynb"))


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


def experiment(parameters: str, conclusion: str, answer: str = "") -> NotebookNode:
    """Return a notebook with a parameter cell and a conclusion whose output is the Markdown ``answer``."""
    output = v4.new_output("display_data", {"text/markdown": answer, "text/plain": "<Markdown object>"})
    first = v4.new_code_cell(parameters, metadata={"tags": ["parameters"]})
    last = v4.new_code_cell(conclusion, metadata={"tags": ["conclusion"]}, outputs=[output])
    return v4.new_notebook(cells=[v4.new_markdown_cell("# Title"), first, last])


def test_changed_conclusion_is_reported() -> None:
    """The Markdown of a conclusion is compared, and not its constant plain text."""
    assert differences(experiment("", "", "3 lost"), experiment("", "", "4 lost"))[-2:] == ["-3 lost", "+4 lost"]


def test_stored_inline_report_is_reported() -> None:
    """A report that Jupyter has saved in a notebook does not get into the repository."""
    stored = experiment("", "")
    stored.cells[-1].outputs[0].data["text/html"] = "<iframe></iframe>"
    assert differences(stored, experiment("", "")) == ["Jupyter has saved an inline report in it"]


def test_notebook_that_ignores_a_parameter_is_rejected() -> None:
    """A notebook needs both tagged cells, and must read each parameter without overwriting it."""
    assert check_layout(experiment("A = 1", "%matplotlib inline\nprint(A)")) == ""
    assert check_layout(experiment("A = B = C = 1", "C = 2\nprint(A, C)")).endswith("parameters: B, C")
    assert "`parameters`" in check_layout(notebook("3 lost"))
    unfinished = experiment("A = 1", "print(A)")
    unfinished.cells.append(v4.new_code_cell("print(2)"))
    assert "`conclusion`" in check_layout(unfinished)


def test_only_existing_parameters_can_be_set() -> None:
    """New values follow the defaults, and a misspelt name is an error."""
    changed = experiment("A = 1", "print(A)")
    set_parameters(changed, {"A": "x"})
    assert changed.cells[1].source == "A = 1\nA = 'x'"
    with pytest.raises(ValueError, match="no parameter B"):
        set_parameters(changed, {"B": 2})


def test_every_notebook_has_other_parameters() -> None:
    """Each notebook has a number of its own and a second set of parameters."""
    assert [path.name[:2] for path in PATHS] == list(OTHER)


@pytest.mark.parametrize("number", ["07", "09", "10", "12", "13", "15"])
def test_design_question_takes_at_most_25_lines(number: str) -> None:
    """The parameters, the experiment, the picture and the conclusion of a design question fit on one screen."""
    (path,) = SOURCES.glob(f"{number}_*.ipynb")
    code = [cell.source for cell in nbformat.read(path, as_version=4).cells if cell.cell_type == "code"]
    assert len([line for line in "\n".join(code).splitlines() if line.strip()]) <= 25


@pytest.mark.parametrize("path", PATHS, ids=lambda path: path.stem)
def test_only_two_notebooks_need_go_by_default(path: Path) -> None:
    """Every notebook chooses its servers with ``RELEASES``."""
    parameters = next(cell.source for cell in nbformat.read(path, as_version=4).cells if cell.cell_type == "code")
    assert parameters.startswith("RELEASES = (")
    assert parameters.startswith('RELEASES = ("refjs",)') == (path.name[:2] not in {"12", "15"})


@pytest.mark.slow
@pytest.mark.needs("go")
@pytest.mark.parametrize("path", PATHS, ids=lambda path: path.stem)
def test_other_parameters_lead_to_the_expected_conclusion(path: Path, tmp_path: Path) -> None:
    """With its second set of parameters, a notebook runs and reaches the conclusion that they call for."""
    assert run_with_other_parameters(path, tmp_path) == ""

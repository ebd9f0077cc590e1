"""The rule catalogue can be parsed, and the coverage matrix shows correctly what covers each rule."""

import json
import re
from pathlib import Path

import pytest

from refjs.conform import catalogue
from refjs.conform.catalogue import CatalogueError
from tools import matrix
from tools.matrix import ROOT, MatrixError

SPEC = ROOT / "docs" / "spec"

SPEC_TEXT = """# Streams

- **STR-DUP-001** A second publish with the same ID is refused. [observed 2.15.1] — source: stream.go, ADR-1
- **STR-DUP-002** Since 2.12 the window (2.11 had none) slides. — source: experiment

## Newer functions (2.14)

- **STR-FST-001** Fast batches exist.
"""

PROPERTIES_TEXT = """# Properties

| ID | judged | property | requirements |
|---|---|---|---|
| P6 | always | One message ID is stored once. | STR-DUP-001 |
| P7 | end | One wins. | STR-DUP-002, STR-FST-001 |
"""

SUMMARY_TEXT = """# The catalogue

<!-- begin generated: matrix -->
<!-- end generated: matrix -->
"""


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """A repository with three rules, a test, a vector and a property, each of which covers the first rule."""
    for folder in ("docs/spec", "tests", "refjs/conform/vectors", "models", "sim"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "docs/spec/streams.md").write_text(SPEC_TEXT)
    (tmp_path / "docs/spec/README.md").write_text(SUMMARY_TEXT)
    (tmp_path / "tests/test_a.py").write_text('@pytest.mark.req("STR-DUP-001")\ndef test_x(): ...\n')
    vector = {"id": "STR-DUP-001/1", "requirements": ["STR-DUP-001"], "since": "2.11"}
    (tmp_path / "refjs/conform/vectors/dup.json").write_text(json.dumps(vector))
    (tmp_path / "docs/spec/properties.md").write_text(PROPERTIES_TEXT)
    (tmp_path / "models/dedup.py").write_text('PROPERTY_IDS: Final = {"P6": one_is_stored}\n')
    return tmp_path


def test_rule_is_parsed_into_id_text_source_and_releases() -> None:
    """A parsed rule has its text, its source, the releases that it or its heading names, and the observed release."""
    first, second, third = catalogue.parse_rules(SPEC_TEXT, "streams.md")
    assert (first.id, first.group, first.file) == ("STR-DUP-001", "STR-DUP", "streams.md")
    assert first.text == "A second publish with the same ID is refused."
    assert (first.source, first.observed, first.releases) == ("stream.go, ADR-1", "2.15.1", ())
    assert (second.releases, second.observed, second.source) == (("2.11", "2.12"), "", "experiment")
    assert (third.releases, third.source) == (("2.14",), "")


def test_nested_list_items_are_joined_into_the_rule_text() -> None:
    """The list items below a rule are joined to its text, and an HTML anchor is left out."""
    long = '- <a id="A-B-001"></a>**AB-001** One.\n  - Two.\n  - Three. [observed 2.15.1] — source: x\n'
    [rule] = catalogue.parse_rules(long, "a.md")
    assert (rule.id, rule.text, rule.source, rule.observed) == ("AB-001", "One. Two. Three.", "x", "2.15.1")


def test_error_table_row_is_parsed_as_a_rule() -> None:
    """A row of the error table is a rule that gives the code, the description and the condition."""
    rule = catalogue.load_rules(SPEC)["ERR-10025"]
    assert rule.text.startswith("400/10025 `invalid JSON: {err}`: ")
    assert rule.file == "errors.md"


@pytest.mark.parametrize("file", sorted(path.name for path in SPEC.glob("*.md")))
def test_every_rule_of_the_catalogue_is_read(file: str) -> None:
    """Each line that looks like a rule is parsed. Otherwise, a rule with a malformed ID would be silently lost."""
    text = (SPEC / file).read_text()
    looking_so = re.findall(r"^(?:- (?:<a [^>]*></a>\[?)?\*\*|\| (?:<a [^>]*></a>\[?)?ERR-)", text, re.MULTILINE)
    assert len(catalogue.parse_rules(text, file)) == len(looking_so)


def test_the_catalogue_is_found_in_a_clone_without_symbolic_links(repository: Path) -> None:
    """If Git checked out the link as a text file, the catalogue is read from docs/spec."""
    package = repository / "refjs/conform"
    package.mkdir(parents=True, exist_ok=True)
    (package / "spec").write_text("../../docs/spec")
    assert "STR-DUP-001" in catalogue.load_rules(catalogue.catalogue_directory(package))
    (package / "spec").unlink()
    (package / "spec").mkdir()
    assert catalogue.catalogue_directory(package) == package / "spec"


def test_empty_catalogue_or_duplicate_rule_id_is_refused(tmp_path: Path) -> None:
    """A catalogue that has no rules or defines an ID twice is refused with a clear error."""
    with pytest.raises(CatalogueError, match="no rules"):
        catalogue.load_rules(tmp_path)
    for name in ("a.md", "b.md"):
        (tmp_path / name).write_text("- **STR-DUP-001** A rule.\n")
    with pytest.raises(CatalogueError, match=r"STR-DUP-001 is defined in a\.md and again in b\.md"):
        catalogue.load_rules(tmp_path)


def test_property_row_is_parsed_and_duplicate_id_is_refused(repository: Path) -> None:
    """A property has a unique ID, the time at which it is checked, its text and the related requirements."""
    known = matrix.load_properties(repository / "docs/spec")
    assert list(known) == ["P6", "P7"]
    assert (known["P7"].checked_by, known["P7"].text) == ("end", "One wins.")
    assert known["P7"].requirements == ("STR-DUP-002", "STR-FST-001")
    (repository / "docs/spec/properties.md").write_text(PROPERTIES_TEXT.replace("P7", "P6"))
    with pytest.raises(CatalogueError, match="P6 is defined twice"):
        matrix.load_properties(repository / "docs/spec")


def test_property_citing_unknown_rule_is_refused(repository: Path) -> None:
    """A property that cites a rule that is not in the catalogue is refused."""
    (repository / "docs/spec/properties.md").write_text(PROPERTIES_TEXT.replace("STR-FST-001", "STR-FST-002"))
    with pytest.raises(CatalogueError, match="P7 names STR-FST-002"):
        matrix.read(repository)


@pytest.mark.long
def test_every_rule_cited_in_the_repository_exists() -> None:
    """No test, vector or property of this repository cites a requirement that the catalogue does not have."""
    known = matrix.read(ROOT)
    built = matrix.build(known, matrix.citations(ROOT))
    assert [row.rule.id for row in built.rows] == list(known.rules)


def test_matrix_lists_tests_vectors_and_properties_citing_a_rule(repository: Path) -> None:
    """A rule is covered only by the tests, vectors and properties that cite it, and the matrix names them."""
    built = matrix.build(matrix.read(repository), matrix.citations(repository))
    first, second, third = built.rows
    assert first.names == {"test": ["test_a.py::test_x"], "vector": ["STR-DUP-001/1"], "property": ["P6"]}
    assert [files for _, files in built.properties] == [["models/dedup.py"], []]
    assert (first.covered, second.covered, third.covered) == (True, False, False)
    assert (first.profile, second.profile) == ("2.11", "2.11, 2.12")


def test_req_marks_are_found_on_modules_classes_functions_and_params() -> None:
    """A mark counts on a module, a class, a function, an asynchronous one, and on one case of a parametrised test."""
    text = """
pytestmark = pytest.mark.req("A-001")
@pytest.mark.req("A-002", "A-003")
class TestB:
    @pytest.mark.slow
    @pytest.mark.req("A-004")
    async def test_c(self): ...
@pytest.mark.parametrize("x", [pytest.param(1, marks=pytest.mark.req("A-005"))])
def test_d(x): ...
"""
    found = {citation.cited: citation.name for citation in matrix.of_tests(text, "tests/unit/test_a.py")}
    assert found == {
        "A-001": "unit/test_a.py",
        "A-002": "unit/test_a.py::TestB",
        "A-003": "unit/test_a.py::TestB",
        "A-004": "unit/test_a.py::TestB::test_c",
        "A-005": "unit/test_a.py::test_d",
    }


@pytest.mark.parametrize("mark", ["pytest.mark.req(ID)", "pytest.mark.req()", "pytest.mark.req(*IDS)"])
def test_req_mark_without_literal_ids_is_refused(mark: str) -> None:
    """IDs are literals: anything else could hide a rule that does not exist."""
    with pytest.raises(MatrixError, match="literal strings"):
        list(matrix.of_tests(f"@{mark}\ndef test_x(): ...", "tests/test_a.py"))


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("tests/test_b.py", '@pytest.mark.req("STR-DUP-999")\ndef test_x(): ...'),
        ("refjs/conform/vectors/b.json", '{"id": "b", "requirements": ["STR-DUP-999"]}'),
    ],
)
def test_citing_an_unknown_rule_id_fails_the_matrix(
    repository: Path, capsys: pytest.CaptureFixture[str], file: str, text: str
) -> None:
    """If a test or a vector cites an unknown ID, the error gives its location and the exit code is 1."""
    assert matrix.main([], repository) == 0
    (repository / file).write_text(text)
    assert matrix.main([], repository) == 1
    assert re.fullmatch(rf"{file}(:\d+)?: STR-DUP-999 is not a requirement of docs/spec\n", capsys.readouterr().err)


def test_citing_an_unknown_property_fails_the_matrix(repository: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The error names the module that claims to check an unlisted property."""
    (repository / "sim/b.py").write_text('PROPERTY_IDS = {"P6": a, "P99": b}')
    assert matrix.main([], repository) == 1
    assert capsys.readouterr().err == "sim/b.py:1: P99 is not a property of docs/spec\n"


def test_matrix_check_fails_on_outdated_summary(repository: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """``--check`` accepts a summary that was just written and refuses an outdated one."""
    (repository / "docs/spec/streams.md").write_text(SPEC_TEXT.partition("- **STR-DUP-002")[0])
    (repository / "docs/spec/properties.md").write_text(PROPERTIES_TEXT.partition("| P7")[0])
    assert matrix.main(["--check"], repository) == 1
    assert matrix.main([], repository) == 0
    assert matrix.main(["--check"], repository) == 0
    (repository / "models/dedup.py").write_text("")
    capsys.readouterr()
    assert matrix.main(["--check"], repository) == 1
    assert capsys.readouterr().err == "docs/spec/README.md is not current: run `make matrix` and commit it\n"


def test_matrix_check_fails_on_uncovered_rule(repository: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """``--check`` names each rule that nothing cites, and the coverage table is available for inspection."""
    assert matrix.main([], repository) == 0
    capsys.readouterr()
    assert matrix.main(["--check"], repository) == 1
    assert capsys.readouterr().err.splitlines() == [
        "no test, vector or property cites STR-DUP-002",
        "no test, vector or property cites STR-FST-001",
    ]
    assert (repository / "build/matrix.md").is_file()


def test_matrix_lists_covered_and_uncovered_rules(repository: Path) -> None:
    """The written matrix counts by file, shows what covers a rule, and lists the rules that nothing covers."""
    matrix.main([], repository)
    text = (repository / "build/matrix.md").read_text()
    assert "| [streams.md](../docs/spec/streams.md) | 3 | 1 | 1 | 1 | 1 | 2 |" in text
    assert "| `test_a.py::test_x` | `STR-DUP-001/1` | `P6` | 2.11 |" in text
    assert "- STR-DUP: 002\n- STR-FST: 001\n" in text
    assert "| [streams.md](streams.md) | 3 | 1 | 1 | 1 | 1 | 2 |" in (repository / "docs/spec/README.md").read_text()


def test_rule_links_to_its_function_its_vector_and_its_theorems(repository: Path) -> None:
    """The links do not change how a rule is parsed, and a rule without any gets no link."""
    page, streams = repository / "docs/lists/rule-links.md", repository / "docs/spec/streams.md"
    for folder in (page.parent, repository / "refjs/reference"):
        folder.mkdir()
    page.write_text("<!-- begin generated: list -->\n<!-- end generated: list -->\n")
    (repository / "refjs/reference/s.py").write_text("class S:\n    def find(self):\n        pass  # STR-DUP-001\n")
    (repository / "docs/spec/properties.md").write_text(PROPERTIES_TEXT.replace(", STR-FST-001", ""))

    assert matrix.main([], repository) == 0
    [row] = [line for line in page.read_text().splitlines() if 'id="STR-DUP-001"' in line]
    assert "[`s.S.find`](../../refjs/reference/s.py) | [`STR-DUP-001/1`](../../refjs/conform/vectors/dup.json)" in row
    assert "](../../models/proofs/theorems/publishing.py)" in row
    text = streams.read_text()
    assert "[**STR-DUP-001**](../lists/rule-links.md#STR-DUP-001)" in text
    assert "rule-links.md#STR-FST-001" not in text
    assert catalogue.parse_rules(text, "streams.md") == catalogue.parse_rules(SPEC_TEXT, "streams.md")
    assert (matrix.main([], repository), streams.read_text()) == (0, text)

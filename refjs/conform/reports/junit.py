"""Writes JUnit XML, for the server suite and for the client suite."""

import re
from collections.abc import Sequence
from typing import Final, Literal, NamedTuple
from xml.etree import ElementTree as ET

from refjs.support.wording import escape_non_printable

_TOTALS: Final = {"failures": "failure", "errors": "error", "skipped": "skipped"}


class Case(NamedTuple):
    """One test case. ``group`` is a path such as ``streams/purge``, whose first part names the test suite."""

    group: str
    name: str
    result: Literal["", "failure", "error", "skipped"] = ""
    message: str = ""
    details: Sequence[str] = ()
    seconds: float = 0.0
    kind: str = ""


def render_junit(target: str, cases: Sequence[Case], verdict: str, summary: Sequence[str]) -> str:
    """Return the XML. ``summary`` says what was examined, and an inconclusive run gets a test case with an error."""
    text = " ".join(summary)
    suites: dict[str, list[Case]] = {}
    for case in [*cases, *([Case("run", "verdict", "error", text)] if verdict == "inconclusive" else [])]:
        suites.setdefault(case.group.partition("/")[0], []).append(case)
    root = ET.Element("testsuites", _count_cases([each for suite in suites.values() for each in suite]))
    root.set("name", escape_non_printable(f"refjs conform {target}"))
    for name, members in (suites or {"run": []}).items():
        suite = _add_element(root, "testsuite", name=name, **_count_cases(members))
        properties = ET.SubElement(suite, "properties")
        _add_element(properties, "property", name="verdict", value=verdict)
        _add_element(properties, "property", name="examined", value=text)
        for case in members:
            classname = "refjs." + re.sub(r"[^\w/-]", "_", case.group.removesuffix(".json")).replace("/", ".")
            element = _add_element(suite, "testcase", classname=classname, name=case.name, time=f"{case.seconds:.3f}")
            if case.result:
                result = _add_element(
                    element, case.result, message=case.message, **({"type": case.kind} if case.kind else {})
                )
                result.text = "\n".join(map(escape_non_printable, case.details))
    ET.indent(root)
    return str(ET.tostring(root, encoding="unicode", xml_declaration=True))


def _count_cases(cases: Sequence[Case]) -> dict[str, str]:
    counts = {name: str(sum(each.result == result for each in cases)) for name, result in _TOTALS.items()}
    return {"tests": str(len(cases)), **counts, "time": f"{sum(each.seconds for each in cases):.3f}"}


def _add_element(parent: ET.Element, tag: str, **attributes: str) -> ET.Element:
    return ET.SubElement(parent, tag, {name: escape_non_printable(value) for name, value in attributes.items()})

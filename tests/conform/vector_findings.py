"""Groups the failures of a run of vectors, as the reports do."""

from refjs.conform.deviation import Deviation
from refjs.conform.reports.failures import of_vectors
from refjs.conform.reports.grouping import group_into_findings
from refjs.conform.reports.passes import Passes
from refjs.conform.running.run import Report


def findings_of_vector_run(report: Report) -> list[Deviation]:
    """Return the findings of a run that has no generated cases."""
    return group_into_findings(of_vectors(report, {}), Passes(report))

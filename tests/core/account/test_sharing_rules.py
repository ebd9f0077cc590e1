"""Import authorization in the cases where the exports could be interpreted in more than one way."""

import pytest

from refjs.core.account.config import AccountConfig, ServiceExport, ServiceImport, StreamExport, StreamImport
from refjs.core.account.sharing_rules import find_import_export_errors, find_service_export, find_stream_export


@pytest.mark.req("PRO-ACC-002")
@pytest.mark.parametrize("order", [1, -1])
def test_any_wildcard_export_that_allows_an_import_suffices(order: int) -> None:
    """An import is allowed if any export that covers it allows it, regardless of the order of the exports."""
    streams = (StreamExport("x.>", ("C",)), StreamExport("x.*.>"))[::order]
    services = (ServiceExport("x.>", ("C",)), ServiceExport("x.*.>"))[::order]
    exporter = AccountConfig("A", stream_exports=streams, service_exports=services)
    stream = find_stream_export(exporter, "B", StreamImport("A", "x.y.z"))
    service = find_service_export(exporter, "B", ServiceImport("A", "x.y.z"))

    assert stream is not None
    assert service is not None
    assert (stream.subject, service.subject) == ("x.*.>", "x.*.>")
    assert find_stream_export(exporter, "B", StreamImport("A", "x.y")) is None


@pytest.mark.req("PRO-ACC-002")
@pytest.mark.parametrize(("to", "refused"), [("y z.*", True), ("y.*", False)])
def test_wildcard_stream_import_rejects_a_space_in_to(to: str, *, refused: bool) -> None:
    """A space in ``to`` is rejected if the import has wildcards."""
    exporter = AccountConfig("A", stream_exports=(StreamExport("x.*"),))
    importer = AccountConfig("B", stream_imports=(StreamImport("A", "x.*", to=to),))

    assert bool(find_import_export_errors([exporter, importer])) is refused


@pytest.mark.req("PRO-ACC-013")
def test_service_import_cycle_is_rejected() -> None:
    """The import that closes the cycle is reported, even if the cycle is possible only through wildcards."""
    a = AccountConfig("A", service_exports=(ServiceExport("a.*"),), service_imports=(ServiceImport("B", "a.x", "*"),))
    b = AccountConfig("B", service_exports=(ServiceExport("a.x"),), service_imports=(ServiceImport("A", "a.*"),))

    assert find_import_export_errors([a, b]) == ['Error adding service import "a.*": import forms a cycle']

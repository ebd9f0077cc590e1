"""Service imports, which forward requests to the exporting account (PRO-ACC-003)."""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.config import ResponseType, ServiceExport
from refjs.core.account.route import ServiceRoute
from refjs.core.broker.imports.service_latency import BAD_REQUEST, is_latency_metric, start_latency_probe
from refjs.core.broker.imports.service_replies import ExpectedReply, ServiceReplies
from refjs.core.engine.engine import Engine
from refjs.core.engine.message_trace import DEST, DISABLED, MessageTrace, destination_from_headers
from refjs.core.engine.request_info import FAST_BATCH, RequestInfo, with_request_info
from refjs.core.subject.transform import Transform
from refjs.core.types.message import Message
from refjs.core.types.units import Subject
from refjs.core.wire import headers

_PULL: Final = b".CONSUMER.MSG.NEXT."
"""The part of a pull request's subject that follows the prefix of any domain or import."""


@final
class ServiceImportRoute(ServiceRoute):
    """Forwards the requests for one service import to the exporting account.

    A request is forwarded if its subject matches the source pattern of the import's subject transform.
    """

    def __init__(  # noqa: PLR0913 - needs both accounts and the export's settings
        self,
        engine: Engine,
        replies: ServiceReplies,
        importer: Account,
        exporter: Account,
        export: ServiceExport,
        transform: Transform | None,
        *,
        share: bool,
    ) -> None:
        self._engine = engine
        self._replies = replies
        self._importer = importer
        self._exporter = exporter
        self._export = export
        self._transform = transform
        self._share = share
        self._entered = False

    def has_receiver(self, target: Subject) -> bool:
        if self._entered:
            return False
        self._entered = True
        try:
            return self._exporter.has_interest(self._map_subject_to_exporter(target))
        finally:
            self._entered = False

    def _map_subject_to_exporter(self, target: Subject) -> Subject:
        there = target if self._transform is None else self._transform.rewrite_subject(target, self._engine.rng)
        mappings = self._exporter.mappings
        return there if mappings is None else mappings.map_subject(there, self._engine.rng)

    def forward_message(self, message: Message) -> bool:
        """Forward a request, unless the message is a reply or has already passed through this import."""
        if self._entered or self._replies.answering:
            return False
        before = self._engine.router.requester
        if before is None:
            info = RequestInfo(message.origin, self._importer.name, self._engine.options, share=self._share)
            info.reply = (
                message.reply if message.reply.endswith(FAST_BATCH) and self._engine.profile.fast_batches else b""
            )
        else:
            info = before.forwarded_by_account(self._importer.name, share=self._share)
        if self._exporter is self._engine.accounts.system:
            info.include_server_name()
        self._entered = True
        self._engine.router.requester = info
        try:
            request = message.with_routing_subject(self._map_subject_to_exporter(message.target))
            trace = self._engine.router.trace
            if trace is None:
                return self._forward_request(request)
            trace.record_service_import(self._exporter.name, message.target, request.target)
            return self._forward_traced_request(trace, request)
        finally:
            self._entered = False
            self._engine.router.requester = before

    def _forward_traced_request(self, trace: MessageTrace, request: Message) -> bool:
        """Forward a request that is being traced (CFG-TOP-006).

        The message trace omits all events in the exporting account, unless the export allows tracing. In that case,
        other servers publish their traces in the exporting account, on a reply subject that leads back to the importer.
        """
        if self._export.allow_trace and not trace.hidden:
            target = destination_from_headers(request.headers(), "") or trace.target
            back = ExpectedReply(self._importer, target, ResponseType.STREAM, self._export.response_threshold)
            return self._forward_request(request, self._replies.get_or_create_reply_route(self._exporter).expect(back))
        trace.hidden += 1
        received = self._forward_request(request, DISABLED)
        trace.hidden -= 1
        return received

    def _forward_request(self, request: Message, trace_destination: bytes = b"") -> bool:
        info = self._engine.router.requester
        assert info is not None, "the requester must be set while a request is forwarded"
        requester = RequestInfo(request.origin, info.account, self._engine.options, share=self._share)
        # Do not track the latency of a message that is itself a latency metric, because that would loop forever.
        latency = None if is_latency_metric(request.payload()) else self._export.latency
        probe = start_latency_probe(self._engine, self._exporter, latency, requester, request.headers())
        reply, request = request.reply, request.with_headers(with_request_info(info, request.headers()))
        if trace_destination:
            block = headers.with_headers(
                headers.without_headers(request.headers(), [DEST]), [(DEST, trace_destination)]
            )
            request = request.with_headers(block)
        router = self._engine.router
        if not reply:
            received = router.publish(self._exporter, request)
            if probe is not None:
                probe.publish_failure(BAD_REQUEST)
            return received
        expected = ExpectedReply(self._importer, reply, self._export.response, self._export.response_threshold)
        expected.probe = probe
        answers = self._replies.get_or_create_reply_route(self._exporter)
        request.reply = answers.expect(expected, is_pull=_PULL in request.target)
        received = router.publish(self._exporter, request)
        if not received:
            answers.cancel_for_no_responders(expected)
        return received

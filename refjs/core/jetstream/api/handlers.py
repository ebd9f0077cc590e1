"""The API request handlers of one account, with one class for each group of endpoints."""

from typing import final

from refjs.core.engine.engine import Engine
from refjs.core.jetstream.api.account_api import AccountApi
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.backup_api import BackupApi
from refjs.core.jetstream.api.cluster_api import ClusterApi
from refjs.core.jetstream.api.consumer_api import ConsumerApi
from refjs.core.jetstream.api.consumer_control import ConsumerControl
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.jetstream.api.stream_api import StreamApi


@final
class Handlers:
    """All API request handlers of one account, which are created when the account sends its first request."""

    def __init__(self, engine: Engine, meta: MetadataLog, streams: AccountStreams) -> None:
        self.account: AccountApi = AccountApi(engine, streams)
        self.stream: StreamApi = StreamApi(engine, meta, streams)
        self.backup: BackupApi = BackupApi(engine, meta, streams)
        self.consumer: ConsumerApi = ConsumerApi(engine, streams)
        self.control: ConsumerControl = ConsumerControl(engine, streams)
        self.cluster: ClusterApi = ClusterApi(engine, meta, streams)

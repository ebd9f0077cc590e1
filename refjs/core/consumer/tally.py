"""Counts a stream's consumers by kind, so that the reports about a stream do not have to visit each consumer."""

from typing import final

from refjs.core.types.config import ConsumerConfig

type _Kind = tuple[bool, bool, int, int, int]


def _kind_of(config: ConsumerConfig) -> _Kind:
    is_durable = config.durable_name != ""
    return config.direct, is_durable, config.num_replicas, config.max_ack_pending, config.inactive_threshold


@final
class ConsumerTally:
    """Consumers of one kind agree in ``direct``, in their replica count, and in what ``consumer_limits`` restricts."""

    def __init__(self) -> None:
        self._kinds: dict[_Kind, tuple[ConsumerConfig, int]] = {}
        self.listed = 0
        """The number of consumers that clients can see, which excludes the direct ones (CON-API-016)."""

    def count_consumer(self, config: ConsumerConfig, delta: int) -> None:
        """Add a consumer if ``delta`` is 1, or remove it if ``delta`` is -1."""
        kind = _kind_of(config)
        example, count = self._kinds.pop(kind, (config, 0))
        if count + delta:
            self._kinds[kind] = example, count + delta
        if not config.direct:
            self.listed += delta

    def list_kinds(self) -> list[tuple[ConsumerConfig, int]]:
        """Return an example of each kind, with the number of its consumers."""
        return list(self._kinds.values())

    def check_invariants(self, configs: list[ConsumerConfig]) -> None:
        """Assert that exactly the consumers with ``configs`` are counted."""
        assert sorted(map(_kind_of, configs)) == sorted(k for k, (_, n) in self._kinds.items() for _ in range(n))
        assert self.listed == sum(not each.direct for each in configs)

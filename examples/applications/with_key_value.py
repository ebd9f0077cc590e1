"""The key-value API of nats-py. The bucket has no direct gets, so the program reads its own writes."""

from common import connect, retry


async def main(servers: list[str]) -> None:
    """Change a price, and check it with reads, a watcher and the key's history."""
    js = await connect(servers)
    prices = await retry(js.create_key_value, bucket="prices", history=5, replicas=3, direct=False)
    watcher = await retry(prices.watch, "tea")
    for number in range(30):
        value = b"price-%d" % number
        await retry(prices.put, "tea", value)
        assert (await retry(prices.get, "tea")).value == value, f"price-{number} was written but not read"
    while (update := await retry(watcher.updates)) is None or update.value != value:
        pass
    assert (await retry(prices.history, "tea"))[-1].value == value
    assert await retry(prices.keys) == ["tea"]
    await retry(prices.purge, "tea")

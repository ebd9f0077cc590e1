"""A follower can answer a direct get before it has the latest write."""

from common import connect, retry


async def shop(servers: list[str], *, direct: bool) -> None:
    """Change a price, and read it back."""
    js = await connect(servers)
    prices = await retry(js.create_key_value, bucket="prices", replicas=3, direct=direct)
    for number in range(30):
        value = b"price-%d" % number
        await retry(prices.put, "tea", value)
        assert (await retry(prices.get, "tea")).value == value, f"price-{number} was written but not read"


async def main(servers: list[str]) -> None:
    """The mistake: any replica may answer a read."""
    await shop(servers, direct=True)


async def fixed(servers: list[str]) -> None:
    """Without direct gets, the leader answers every read."""
    await shop(servers, direct=False)

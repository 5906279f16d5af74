import asyncio

from common import PAYLOAD, REDIS, RESULTS, SLEEP, count
from taskiq_redis import RedisAsyncResultBackend, RedisStreamBroker

# Its brokers on lists and on pub/sub acknowledge nothing, and lose tasks in a crash.
broker = RedisStreamBroker(REDIS, consumer_id="0", xread_count=1000)
if RESULTS:
    broker.with_result_backend(RedisAsyncResultBackend[object](REDIS))


@broker.task("empty")
async def empty(payload: str) -> None:
    count()


@broker.task("sleep")
async def sleep(payload: str) -> None:
    await asyncio.sleep(SLEEP)
    count()


@broker.task("echo")
async def echo(payload: str) -> str:
    return payload


def fill(handler: str, tasks: int) -> None:
    async def add_all() -> None:
        for _ in range(tasks):
            await {"empty": empty, "sleep": sleep}[handler].kiq(PAYLOAD)

    asyncio.run(add_all())


async def add_async() -> None:
    await empty.kiq(PAYLOAD)


async def call_async() -> object:
    # It polls for the result, by default every 200 ms.
    return (await (await echo.kiq(PAYLOAD)).wait_result(check_interval=0.0002)).return_value

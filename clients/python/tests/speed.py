"""Sends the bursts of clients/speed.py. It uses only what every release has."""

import asyncio
import sys

import weir

RECORD = bytes(256)
BATCH = [RECORD] * 1000


def burst(name, client, producer):
    if name == "single":
        return len([client.push(RECORD) for _ in range(100)])
    if name == "batches":
        return sum(sum(client.push_batch(BATCH)) for _ in range(20))
    outcomes = []
    for _ in range(10_000):
        producer.send(RECORD, outcomes.append)
    producer.flush()
    return sum(o.state is weir.State.ACKED for o in outcomes)


async def async_burst(name, client, producer):
    if name == "asyncio_single":
        return len([await client.push(RECORD) for _ in range(100)])
    if name == "asyncio_batches":
        return sum([sum(await client.push_batch(BATCH)) for _ in range(20)])
    outcomes = []
    for _ in range(10_000):
        await producer.send(RECORD, outcomes.append)
    await producer.flush()
    return sum(o.state is weir.State.ACKED for o in outcomes)


async def main(path):
    with weir.Client(path) as client, weir.Producer(path) as producer:
        async with weir.AsyncClient(path) as async_client, weir.AsyncProducer(path) as async_producer:
            for name in map(str.strip, sys.stdin):
                if name.startswith("asyncio_"):
                    print(await async_burst(name, async_client, async_producer), flush=True)
                else:
                    print(burst(name, client, producer), flush=True)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))

"""Smoke test of Client, AsyncClient and Producer against the daemon at WEIR_SOCKET."""

import asyncio
from typing import List

import weir

RECORDS = 20_000

weir.Client().health()


async def ask() -> None:
    client = weir.AsyncClient()
    await client.push(b"from asyncio")
    await client.close()


asyncio.run(ask())

outcomes: List[weir.Outcome] = []
with weir.Producer() as producer:
    for i in range(RECORDS):
        producer.send(b"record %d" % i, outcomes.append)
assert [o.state for o in outcomes] == [weir.State.ACKED] * RECORDS

"""Smoke test of the clients and producers against the daemon at WEIR_SOCKET, for clients/tls.sh."""

import asyncio
import os
import ssl
from typing import List

import weir

RECORDS = 20_000

context = None
if "TLS_CA" in os.environ:
    context = ssl.create_default_context(cafile=os.environ["TLS_CA"])
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # as in the README
    context.load_cert_chain(os.environ["TLS_CERT"], os.environ["TLS_KEY"])

weir.Client(ssl_context=context).health()


async def ask() -> None:
    client = weir.AsyncClient(ssl_context=context)
    await client.push(b"from asyncio")
    await client.close()
    async with weir.AsyncProducer(ssl_context=context) as producer:
        await producer.resume("asyncio")
        await asyncio.gather(producer.push(b"small"), producer.push(b"large" * 200_000))


asyncio.run(ask())

outcomes: List[weir.Outcome] = []
with weir.Producer(ssl_context=context) as producer:
    producer.resume("threads")
    producer.push(b"from a handler")
    for i in range(RECORDS):
        producer.send(b"record %d" % i, outcomes.append)
assert [o.state for o in outcomes] == [weir.State.ACKED] * RECORDS

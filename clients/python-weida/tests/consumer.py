"""The drivers for TestConsumerBehaviour of cmd/weida, which describes their instructions.

Usage: consumer.py blocking|asyncio QUIC_ADDRESSES WEB_ADDRESSES
"""

import asyncio
import os
import sys
import time

import weida


def begin(job: weida.Delivery) -> tuple[str, int]:
    name, verb, n = job.body.decode().split()
    print(name, flush=True)
    if verb == "block":
        time.sleep(int(n) / 1000)
    return verb, int(n)


def end(job: weida.Delivery, verb: str, n: int) -> bool:
    """Returns whether to leave the loop."""
    if verb == "crash":
        os._exit(3)
    if verb == "requeue" and job.attempt <= n:
        job.requeue()
    elif verb == "reject":
        job.reject()
    elif verb != "abandon":
        job.settle()
    return verb in ("leave", "abandon")


def consume(addresses: list[str]) -> None:
    with weida.Consumer(addresses) as consumer:
        for job in consumer:
            verb, n = begin(job)
            if verb in ("wait", "crash"):
                time.sleep(n / 1000)
            if end(job, verb, n):
                break


async def consume_async(addresses: list[str]) -> None:
    async with weida.AsyncConsumer(addresses) as consumer:
        async for job in consumer:
            verb, n = begin(job)
            # A crash counts as an attempt only once the delivery's receipt is out, and the loop must run to send that.
            if verb in ("wait", "crash"):
                await asyncio.sleep(n / 1000)
            if end(job, verb, n):
                break


if sys.argv[1] == "asyncio":
    asyncio.run(consume_async(sys.argv[2].split(",")))
else:
    consume(sys.argv[2].split(","))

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
    if verb == "crash":
        time.sleep(int(n) / 1000)
        os._exit(3)
    if verb == "block":
        time.sleep(int(n) / 1000)
    return verb, int(n)


def end(job: weida.Delivery, verb: str, n: int) -> bool:
    """Returns whether to leave the loop."""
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
            if verb == "wait":
                time.sleep(n / 1000)
            if end(job, verb, n):
                break


async def consume_async(addresses: list[str]) -> None:
    async with weida.AsyncConsumer(addresses) as consumer:
        async for job in consumer:
            verb, n = begin(job)
            if verb == "wait":
                await asyncio.sleep(n / 1000)
            if end(job, verb, n):
                break


if sys.argv[1] == "asyncio":
    asyncio.run(consume_async(sys.argv[2].split(",")))
else:
    consume(sys.argv[2].split(","))

"""Hostile peers that tie up the resources of a QUIC server.

hostile.py HOST PORT CONNECTED HALF_OPEN STREAMS

CONNECTED peers finish the handshake, send HELLO, and open STREAMS streams of each kind with the
start of a long header. HALF_OPEN peers send only their first packet. Disconnected peers reconnect
until standard input is closed.
"""

import asyncio
import os
import socket
import ssl
import sys
import time

from aioquic.asyncio import connect
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.connection import QuicConnection

host, port, connected, half_open, streams = sys.argv[1], *map(int, sys.argv[2:])
hello = bytes.fromhex("570008a200810001191000")
part = bytes.fromhex("57017fff") + os.urandom(1000)  # of a header of 16,383 bytes


def configuration():
    return QuicConfiguration(alpn_protocols=["weida/0"], verify_mode=ssl.CERT_NONE, idle_timeout=60)


async def hold(ready):
    while True:
        try:
            async with connect(host, port, configuration=configuration()) as peer:
                quic = peer._quic
                first = quic.get_next_available_stream_id(is_unidirectional=True)
                quic.send_stream_data(first, hello, end_stream=True)
                for i in range(2 * streams):
                    stream = quic.get_next_available_stream_id(is_unidirectional=i % 2 == 0)
                    quic.send_stream_data(stream, part)
                peer.transmit()
                ready()
                await peer.wait_closed()
        except (ConnectionError, asyncio.TimeoutError):
            pass
        ready()
        await asyncio.sleep(0.5)


async def begin(ready):
    while True:
        quic = QuicConnection(configuration=configuration())
        quic.connect((host, port), now=time.time())
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
            for data, address in quic.datagrams_to_send(now=time.time()):
                s.sendto(data, address)
            ready()
            await asyncio.sleep(2)


async def main():
    tried = set()

    def ready(i):
        tried.add(i)
        if len(tried) == connected + half_open and "told" not in tried:
            tried.add("told")
            print("all have tried", flush=True)

    tasks = [hold if i < connected else begin for i in range(connected + half_open)]
    tasks = [asyncio.create_task(task(lambda i=i: ready(i))) for i, task in enumerate(tasks)]
    await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
    for task in tasks:
        task.cancel()
    os._exit(0)


asyncio.run(main())

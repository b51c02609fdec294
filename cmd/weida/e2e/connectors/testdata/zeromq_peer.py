"""zeromq_peer.py TYPE bind|connect ENDPOINT

A pyzmq socket. Sending types send each line of standard input, and a PUB socket repeats them
forever. Each received message is printed. A tab separates frames.
"""

import sys
import time

import zmq

kind, mode, endpoint = sys.argv[1:]
with zmq.Context() as context, context.socket(getattr(zmq, kind)) as socket:
    socket.heartbeat_ivl = 20
    socket.heartbeat_timeout = 600_000
    getattr(socket, mode)(endpoint)
    while kind in ("PULL", "REP"):
        print(b"\t".join(socket.recv_multipart()).decode(), flush=True)
        if kind == "REP":
            socket.send(b"done")
    messages = [line.rstrip(b"\n").split(b"\t") for line in sys.stdin.buffer]
    while True:
        for frames in messages:
            socket.send_multipart(frames)
            if kind == "REQ":
                assert socket.recv() == b""
        if kind != "PUB":
            break
        time.sleep(0.05)
    print("sent", flush=True)
    time.sleep(3600)  # a reset of the connection could discard what the peer has not read

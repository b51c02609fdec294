"""stream_memory.py send ADDRESS MIB | receive HOST:PORT | receive FILE

Streams one message, and prints its SHA-256 and the process's peak resident memory in MiB. The receiver first prints
its address.
"""

import hashlib
import pathlib
import random
import re
import resource
import sys

import weida


def peak_mib():
    if sys.platform == "darwin":
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 20
    # On Linux, ru_maxrss survives exec, and so includes the memory of the parent.
    status = pathlib.Path("/proc/self/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+) kB", status)[1]) >> 10


checksum = hashlib.sha256()
if sys.argv[1] == "send":
    with weida.Pusher(sys.argv[2]) as pusher, pusher.open() as writer:
        for seed in range(int(sys.argv[3])):
            part = random.Random(seed).randbytes(1 << 20)
            checksum.update(part)
            writer.write(part)
else:
    at = sys.argv[2]
    listener = weida.Listener.unix(at) if at.startswith("/") else weida.Listener(at, weida.Identity.generate())
    with listener:
        puller = listener.puller("/p", streaming=True)
        print(listener.url("/p"), flush=True)
        for part in puller.recv_stream():
            checksum.update(part)
print(checksum.hexdigest(), peak_mib())

"""ending_peer.py ADDRESS STYLE

A puller in its own process, which a test can freeze or kill. It prints its URL, and obeys lines on standard input:
"read" prints the digest of the next message, and "close" closes the listener.
"""

import hashlib
import sys

import weida

address, style = sys.argv[1:]
if address.startswith("/"):
    listener = weida.Listener.unix(address)
else:
    listener = weida.Listener(address, weida.Identity.open("key"))
puller = listener.puller("/p", streaming=style == "stream")
print(listener.url("/p"), flush=True)
for line in sys.stdin:
    if line == "close\n":
        listener.close()
        print("closed", flush=True)
        continue
    try:
        body = b"".join(puller.recv_stream(60)) if style == "stream" else puller.recv(60).body
        print(hashlib.sha256(body).hexdigest(), flush=True)
    except (weida.WeidaError, TimeoutError) as error:
        print(repr(error), flush=True)

"""libzmq.py PATH

Gives a test the sockets of libzmq. Each connection to the Unix socket at PATH drives one, with lines of JSON: first
its role, then calls. The program ends with its standard input.
"""

import base64
import json
import socketserver
import sys
import threading
import uuid

import zmq
from zmq.utils import z85
from zmq.utils.monitor import recv_monitor_message

PATIENCE_MS = 60_000
MILLISECOND = 1_000_000  # in the unit of a role's durations


def authorize(handler, role):
    """Answers libzmq's requests for authentication (RFC 27) until the context ends."""
    wanted = {
        b"PLAIN": [role["Username"].encode(), role["Password"].encode()],
        b"CURVE": [z85.decode(role["Keys"]["ClientPublic"].encode())],
    }
    with handler:
        try:
            while True:
                version, number, _, _, _, mechanism, *credentials = handler.recv_multipart()
                status = b"200" if credentials == wanted[mechanism] else b"400"
                handler.send_multipart([version, number, status, b"", b"", b""])
        except zmq.ContextTerminated:
            pass


class Party:
    def __init__(self, role):
        # With a context of its own, a closed socket's port is free when close returns.
        self.in_process = role["InProcess"]
        self.context = zmq.Context.instance() if self.in_process else zmq.Context()
        self.socket = self.context.socket(getattr(zmq, role["Kind"]))
        self.socket.linger = role["Linger"] // MILLISECOND or PATIENCE_MS
        self.socket.sndhwm = role["SendQueue"] or self.socket.sndhwm
        self.socket.rcvhwm = role["ReceiveQueue"] or self.socket.rcvhwm
        if role["Heartbeat"]:
            self.socket.heartbeat_ivl = role["Heartbeat"] // MILLISECOND
            self.socket.heartbeat_timeout = role["HeartbeatTimeout"] // MILLISECOND or PATIENCE_MS
        self.socket.sndtimeo = 200 if self.in_process else PATIENCE_MS  # in process, no peer comes later
        self.socket.reconnect_ivl = 5
        self.monitor = self.socket.get_monitor_socket(addr=f"inproc://{uuid.uuid4()}")
        self.events = []
        self.bound = []
        if role["Identity"]:
            self.socket.identity = role["Identity"].encode()
        if role["Mechanism"] != "NULL":
            self.secure(role)

    def secure(self, role):
        keys = {name: key.encode() for name, key in role["Keys"].items()}
        if role["IsServer"]:
            handler = self.context.socket(zmq.REP)
            handler.bind("inproc://zeromq.zap.01")
            threading.Thread(target=authorize, args=(handler, role), daemon=True).start()
        if role["Mechanism"] == "PLAIN" and role["IsServer"]:
            self.socket.plain_server = True
        elif role["Mechanism"] == "PLAIN":
            self.socket.plain_username = role["Username"].encode()
            self.socket.plain_password = role["Password"].encode()
        elif role["IsServer"]:
            self.socket.curve_server = True
            self.socket.curve_secretkey = keys["ServerSecret"]
        else:
            self.socket.curve_serverkey = keys["ServerPublic"]
            self.socket.curve_publickey = keys["ClientPublic"]
            self.socket.curve_secretkey = keys["ClientSecret"]

    def set(self, name, value):
        setattr(self.socket, name, value)

    def bind(self, endpoint):
        self.socket.bind(endpoint)
        self.bound.append(endpoint)
        return self.socket.last_endpoint.decode()

    def connect(self, endpoint):
        self.socket.connect(endpoint)

    def subscribe(self, prefix):
        if self.socket.type == zmq.SUB:
            self.socket.subscribe(prefix)
        else:
            self.socket.send(b"\x01" + prefix.encode())

    def unsubscribe(self, prefix):
        self.socket.unsubscribe(prefix)

    def send(self, frames):
        self.socket.send_multipart([base64.b64decode(frame) for frame in frames])

    def receive(self, timeout_ms):
        if not self.socket.poll(timeout_ms):
            return None
        return [base64.b64encode(frame).decode() for frame in self.socket.recv_multipart()]

    def await_event(self, name, count):
        if self.in_process:  # which has no events
            return
        poller = zmq.Poller()
        poller.register(self.monitor, zmq.POLLIN)
        poller.register(self.socket, zmq.POLLERR)  # a socket sees to its connections only during a call
        while self.events.count(getattr(zmq, "EVENT_" + name)) < count:
            if not poller.poll(PATIENCE_MS):
                raise TimeoutError(f"no {name} among {self.events}")
            self.events.append(recv_monitor_message(self.monitor)["event"])
        self.socket.getsockopt(zmq.EVENTS)

    def close(self):
        if not self.socket.closed:
            self.socket.disable_monitor()
            self.monitor.close()
            if self.in_process:
                for endpoint in self.bound:  # close would free the names only later
                    self.socket.unbind(endpoint)
            self.socket.close()
            if not self.in_process:
                self.context.term()


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        party = Party(json.loads(self.rfile.readline()))
        for line in self.rfile:
            name, *arguments = json.loads(line)
            try:
                answer = {"Result": getattr(party, name)(*arguments)}
            except (zmq.ZMQError, TimeoutError) as error:
                answer = {"Error": repr(error)}
            self.wfile.write(json.dumps(answer).encode() + b"\n")
        if not party.socket.closed:
            party.socket.linger = 0
        party.close()


class Server(socketserver.ThreadingUnixStreamServer):
    daemon_threads = True
    request_queue_size = 128


threading.Thread(target=Server(sys.argv[1], Handler).serve_forever, daemon=True).start()
print(zmq.zmq_version(), flush=True)
sys.stdin.read()

"""The package against itself: outcomes, keys, limits, and peers that misbehave."""

import asyncio
import os
import pathlib
import random
import re
import subprocess
import sys
import threading

import pytest
from aioquic import tls
from conftest import PATIENCE, Broker, Path, in_background, until

import weida
from weida import _inbound, _quic, _session, _wire

def test_the_readme_prints_what_it_says(processes):
    text = (pathlib.Path(__file__).parent.parent / "README.md").read_text()
    examples = re.findall(r"```python\n(.*?)```\n\n```text\n(.*?)```", text, re.DOTALL)
    assert len(examples) == text.count("```python") == 5
    url = Broker(processes).url
    running = [processes.start(sys.executable, "-c", source, url, stderr=subprocess.STDOUT) for source, _ in examples]
    assert [p.communicate(timeout=PATIENCE)[0].decode() for p in running] == [output for _, output in examples]

def test_each_failure_of_a_request_has_its_outcome(server):
    def fail(request):
        code = int(request.body)
        raise weida.ReplyError(code, "é" * 600 + "\x1b") if code else weida.RefusedError("of a nested call")

    server.replier("/fail", fail, max_message_bytes=10)
    with weida.Requester(server.url("/fail")) as requester:
        for body, error in {
            b"0": weida.UnknownOutcomeError, b"5": weida.UnknownOutcomeError, b"2": weida.RefusedError,
            b"64": weida.ReplyError, b"1" * 11: weida.RefusedError, b"1" * 500_000: weida.RefusedError,
        }.items():
            with pytest.raises(error):
                requester.request(body, timeout=None)
    with weida.Requester(server.url("/echo"), max_message_bytes=10) as requester:
        with pytest.raises(weida.UnknownOutcomeError, match="larger"):
            requester.request(b"x" * 200_000)
        assert requester.request(b"x" * 10).body == b"x" * 10
    with pytest.raises(weida.ClosedError):
        requester.request(b"")

def test_a_cancelled_request_cancels_its_handler_and_never_takes_another_reply():
    async def main():
        begun, cancelled = asyncio.Queue(), asyncio.Queue()

        async def handle(request):
            if request.body == b"hang":
                begun.put_nowait(None)
                try:
                    await asyncio.Event().wait()
                finally:
                    cancelled.put_nowait(None)
            return request.body

        async with weida.AsyncListener("127.0.0.1:0", weida.Identity.generate()) as listener:
            listener.replier("/", handle, concurrency=1)
            async with weida.AsyncRequester(listener.url("/")) as requester:
                for n in range(2 * _quic.MAX_STREAMS):  # a leaked stream would use up the limit
                    call = asyncio.create_task(requester.request(b"hang"))
                    await begun.get()
                    call.cancel()
                    await cancelled.get()
                    assert (await requester.request(b"%d" % n)).body == b"%d" % n
                with pytest.raises(weida.UnknownOutcomeError):
                    await requester.request(b"hang", timeout=0.01)

    asyncio.run(main())

def test_a_closing_listener_answers_what_it_began_and_clients_find_its_successor():
    identity, begun, finish = weida.Identity.generate(), threading.Event(), threading.Event()
    first = weida.Listener("127.0.0.1:0", identity)
    first.replier("/r", lambda request: begun.set() or (finish.wait() and b"first"))
    first.publisher("/p")
    address = re.search("@(.*?)/", first.url("/"))[1]
    with weida.Requester(first.url("/r")) as requester, weida.Subscriber(first.url("/p"), filters="a") as subscriber:
        reply = in_background(lambda: requester.request(b"", timeout=None))
        begun.wait()
        closed = in_background(lambda: first.close(None))
        until(lambda: first._inner._closed)
        later = in_background(lambda: requester.request(b"", timeout=None))
        finish.set()
        assert (reply().body, closed()) == (b"first", None)

        def successor():  # its paths exist before it reads a packet
            listener = weida.AsyncListener(address, identity)
            listener.replier("/r", lambda request: asyncio.sleep(0, b"second"))
            return listener, listener.publisher("/p")

        second, publisher = first._thread.call(successor)
        assert later().body == b"second"
        until(lambda: first._thread.call(lambda: publisher.publish(b"again", topic="a")))
        assert subscriber.recv(PATIENCE).body == b"again"
        first._thread.run(second.close())
        with weida.Listener(address, weida.Identity.generate()):
            with pytest.raises(weida.UntrustedError):
                requester.request(b"", timeout=None)

def test_a_late_hello_is_retried(server, monkeypatch):
    negotiate, reasons = _session.Session._negotiate, ["timed out waiting for the peer's HELLO", "hello timeout"] * 2

    def late_at_first(session, theirs):
        if reasons:
            raise _session._Fatal(_wire.Code.NEGOTIATION_FAILED, reasons.pop())
        negotiate(session, theirs)

    monkeypatch.setattr(_session.Session, "_negotiate", late_at_first)
    with weida.Requester(server.url("/echo"), connect_timeout=PATIENCE) as requester:
        assert requester.request(b"x").body == b"x"

def test_a_peer_that_cannot_read_its_key_is_retried(server, monkeypatch):
    handle, alerts = tls.Context._server_handle_hello, [tls.AlertInternalError()] * 2

    def fail_at_first(*args):
        if alerts:
            raise alerts.pop()
        handle(*args)

    monkeypatch.setattr(tls.Context, "_server_handle_hello", fail_at_first)
    with weida.Requester(server.url("/echo"), connect_timeout=PATIENCE) as requester:
        assert requester.request(b"x").body == b"x"
    assert not alerts

def test_keys_are_proved_and_checked(server):
    mine, other = weida.Identity.generate(), weida.Identity.generate()
    pin = re.search("//(.*)@", server.url("/"))[1]
    plain = server.url("/who").replace(pin + "@", "")
    with weida.Requester(plain, identity=mine, trust=weida.Trust(pin)) as requester:
        assert requester.request(b"").body.decode() == mine.fingerprint
    with pytest.raises(ValueError, match="fingerprint"):
        weida.Requester(plain)
    with pytest.raises(weida.UntrustedError) as refused:  # the address overrides the trust
        weida.Requester(server.url("/who").replace(pin, other.fingerprint), trust=weida.Trust(pin))
    assert refused.value.fingerprint == pin
    stolen = weida.Identity._of(mine._chain, other._key)  # a certificate without its key
    with weida.Listener("127.0.0.1:0", stolen) as listener, pytest.raises(weida.ConnectError, match="TLS"):
        weida.Requester(listener.url("/").replace(other.fingerprint, mine.fingerprint))
    with weida.Listener("127.0.0.1:0", other, trust=weida.Trust(mine.fingerprint)) as listener:
        for identity in (stolen, other, None):
            with pytest.raises(weida.ConnectError, match="TLS"):
                weida.Requester(listener.url("/"), identity=identity)

def test_key_files_must_be_private(tmp_path):
    identity, pem = weida.Identity.open(tmp_path / "a"), tmp_path / "a" / "identity.pem"
    assert os.listdir(tmp_path / "a") == ["identity.pem"]
    pem.write_bytes(b"\xef\xbb\xbf" + pem.read_bytes().replace(b"\n", b"\r\n"))
    assert weida.Identity.open(tmp_path / "a").fingerprint == identity.fingerprint
    weida.Identity.open(tmp_path / "b")
    with pytest.raises(ValueError, match="does not belong"):
        weida.Identity.from_files(pem, tmp_path / "b" / "identity.pem")
    pem.chmod(0o640)
    with pytest.raises(PermissionError):
        weida.Identity.open(tmp_path / "a")

@pytest.mark.parametrize(
    "address", ["", "weida://h/p", "weida://h:1", "weida://h:0/p", "weida://x@h:1/p", "weida://a..b:1/p", "web://h:1/p"]
)
def test_invalid_addresses(address):
    with pytest.raises(ValueError, match="invalid address"):
        weida.AsyncRequester(address, trust=weida.Trust("sha256:" + "0" * 64))

def test_a_refused_push_fails_the_flush(server):
    with weida.Pusher(server.url("/nowhere")) as pusher:
        pusher.send(b"x" * 100_000)
        with pytest.raises(weida.RefusedError, match="nothing is registered"):
            pusher.flush(None)

def test_pushes_keep_their_order_on_a_lossy_path(server):
    puller, draw = server.puller("/p"), random.Random(3)
    bodies = [draw.randbytes(draw.choice([0, 10, 10, 10, 3000, 70_000][: 6 if n % 10 == 0 else 5])) for n in range(300)]
    with Path(server.url("/p")) as path, weida.Pusher(path.url) as pusher:
        path.loss_there = path.loss_back = 0.03
        received = in_background(lambda: [puller.recv(PATIENCE).body for _ in bodies])
        for body in bodies:
            pusher.send(body)
        assert received() == bodies
        path.loss_there = path.loss_back = 0

@pytest.mark.parametrize("size", [1, 300_000])
def test_an_unread_puller_holds_a_bounded_amount_and_loses_nothing(server, monkeypatch, size):
    monkeypatch.setattr(_inbound, "_BUDGET", 1 << 20)
    monkeypatch.setattr("weida._session._MAX_UNACKNOWLEDGED_BYTES", 1 << 20)
    puller, sent = server.puller("/p"), 0
    with weida.Pusher(server.url("/p")) as pusher:
        with pytest.raises(weida.ConnectError, match="not taking messages"):
            while sent < (300 if size == 1 else 20):
                pusher.send(bytes([sent % 256]) * size, timeout=0.5 if sent else None)
                sent += 1
        assert [puller.recv(PATIENCE).body for _ in range(sent)] == [bytes([n % 256]) * size for n in range(sent)]

def test_a_slow_subscriber_loses_only_its_own_copies(server, monkeypatch):
    monkeypatch.setattr("weida._backlog._BACKLOG_BYTES", 10_000)
    publisher = server.publisher("/p")
    with weida.Subscriber(server.url("/p")), weida.Subscriber(server.url("/p")) as fast:
        publisher.wait_for_subscribers(2, PATIENCE)
        for n in range(250):
            publisher.publish(b"%d" % n)
            assert fast.recv(PATIENCE).body == b"%d" % n
        assert 0 < publisher.dropped < 250

def test_connections_are_limited_and_addresses_validated(monkeypatch):
    monkeypatch.setattr("weida._udp._VALIDATE_FROM", 0)
    with weida.Listener("127.0.0.1:0", weida.Identity.generate(), max_connections=1) as listener:
        with weida.Requester(listener.url("/")), pytest.raises(weida.ConnectError):
            weida.Requester(listener.url("/"), connect_timeout=0.3)
        weida.Requester(listener.url("/")).close()

@pytest.mark.parametrize(
    ("one_way", "data"),
    [
        (True, "474554"),  # no magic byte
        (True, "570105a100"),  # ends in its header
        (True, "570101a0"),  # no endpoint
        (True, "570203a10005"),  # ERROR on a one-way stream
        (True, "570010a5008100011940000219040003800480"),  # a second HELLO
        (True, "57400b0a570105a100622f616869570105a100622f74"),  # a batch for two paths
        (False, "570308a200632f6d640160"),  # SUBSCRIBE as a request
    ],
)
def test_a_violation_closes_only_its_connection(server, one_way, data):
    async def main():
        async with weida.AsyncRequester(server.url("/echo")) as requester:
            session, _ = await requester._peers.pick(one_way)
            session.write(session.link.next_stream(one_way), bytes.fromhex(data))
            await requester._peers.changed.until(lambda: session.link.closure)
            assert session.link.closure.code == _wire.Code.PROTOCOL_VIOLATION
            assert (await requester.request(b"x")).body == b"x"

    asyncio.run(main())

def test_no_header_raises_anything_but_a_violation():
    draw = random.Random(1)
    valid = _wire.encode(_wire.Data("/p", 1, "t", report_id=1, report=[2, 5], extensions={64: b"id"}))
    for _ in range(5000):
        data = bytearray(valid)
        data[1] = draw.choice([0, 1, 1, 1, 2, 3, 5, 6, 64])
        data[draw.randrange(2, len(data))] = draw.randrange(256)
        try:
            frame, length = _wire.decode(data)
        except _wire.Violation:
            continue
        assert length <= len(data)
        assert isinstance(frame, _wire.Batch) or _wire.decode(_wire.encode(frame))[0] == frame

def test_a_forked_child_gets_an_error_and_its_own_connections(processes, server):
    source = """
import os, sys, warnings, weida
warnings.simplefilter("ignore", DeprecationWarning)
with weida.Requester(sys.argv[1]) as parent:
    if os.fork() == 0:
        try:
            parent.request(b"")
        except weida.ClosedError:
            with weida.Requester(sys.argv[1]) as child:
                os.write(1, child.request(b"child ").body)
        os._exit(0)
    os.wait()
    os.write(1, parent.request(b"parent").body)
"""
    assert processes.run(sys.executable, "-c", source, server.url("/echo")).stdout == b"child parent"

"""The table of endings in README.md, "When a peer leaves": a message arrives, or its sender gets an error.

weida has no setting for heartbeats. QUIC always has them, and a Unix socket needs none.
"""

import contextlib
import hashlib
import os
import pathlib
import random
import re
import signal
import subprocess
import sys
import urllib.parse

import pytest
from conftest import PATIENCE, in_background, listen, program, until

import weida
from weida import _endpoints, _peers, _wire

BRIEFLY = 0.3  # seconds to wait for what cannot happen


@pytest.fixture(autouse=True)
def short_linger(monkeypatch):
    monkeypatch.setattr(_peers, "_LINGER", 0.05)


def unread_size(transport):
    """A size that gets its receipt while nobody reads. On Linux's Unix sockets, it exceeds a stream's first window."""
    return 140_000 if transport == "unix" and sys.platform == "linux" else 4_000


class Stage:
    """A pusher, and its peer."""

    def __init__(self, processes, transport, style):
        self.processes, self.transport, self.style = processes, transport, style
        self.address = str(processes.directory / "s") if transport == "unix" else "127.0.0.1:0"
        self.bodies = [random.Random(n).randbytes(unread_size(transport)) for n in range(5)]
        self.pusher = weida.Pusher(self.start(), connect_timeout=PATIENCE)

    def start(self):
        script = pathlib.Path(__file__).with_name("ending_peer.py")
        self.peer = self.processes.start(
            sys.executable, script, self.address, self.style, stdin=subprocess.PIPE, text=True, bufsize=1
        )
        url = self.peer.stdout.readline().strip()
        if self.transport == "quic":
            self.address = re.search("@(.*?)/", url)[1]
        return url

    def ask(self, command):
        print(command, file=self.peer.stdin)
        return self.peer.stdout.readline().strip()

    def freeze(self):
        self.peer.send_signal(signal.SIGSTOP)
        os.waitpid(self.peer.pid, os.WUNTRACED)

    def kill(self):
        self.peer.kill()
        self.peer.wait()

    def send(self, timeout=PATIENCE):
        for body in self.bodies:
            if self.style == "whole":
                self.pusher.send(body, timeout=timeout)
                continue
            with self.pusher.open(timeout=timeout) as writer:
                writer.write(body, timeout)
                writer.finish(timeout)
        self.pusher.flush(timeout)

    def expect_all(self):
        for body in self.bodies:
            assert self.ask("read") == hashlib.sha256(body).hexdigest()

    def expect_error(self):
        with pytest.raises((weida.UnknownOutcomeError, weida.ConnectError, TimeoutError)):
            self.send(BRIEFLY)


def slow(stage):
    stage.send()
    stage.pusher.close()
    stage.expect_all()


def frozen_and_resumed(stage):
    stage.freeze()
    sent = in_background(stage.send)
    if stage.transport == "unix":  # the kernel gives the receipts, so the sender can leave meanwhile
        assert sent() is None
        stage.pusher.close()
    stage.peer.send_signal(signal.SIGCONT)
    stage.expect_all()


def frozen_for_good(stage):
    stage.freeze()
    stage.bodies = [bytes(900_000)]  # more than a kernel takes
    stage.expect_error()


def killed_and_restarted(stage):
    stage.kill()
    until(lambda: not stage.pusher._inner._peers.usable())
    stage.expect_error()
    stage.start()
    stage.send()
    stage.expect_all()


def killed_in_a_message(stage):
    stage.freeze()
    stage.bodies = [bytes(900_000)]
    sent = in_background(lambda: stage.send(1))
    stage.kill()
    assert isinstance(sent(), (weida.UnknownOutcomeError, weida.ConnectError, TimeoutError))


def closes_first(stage):
    stage.send()
    assert stage.ask("close") == "closed"
    stage.expect_all()
    stage.expect_error()


ENDINGS = [slow, frozen_and_resumed, frozen_for_good, killed_and_restarted, killed_in_a_message, closes_first]


@pytest.mark.parametrize("style", ["whole", "stream"])
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_pushers_peer(processes, transport, style, ending, monkeypatch):
    stage = Stage(processes, transport, style)
    try:
        ending(stage)
    finally:
        monkeypatch.setattr(_endpoints, "DEFAULT_TIMEOUT", 0)
        monkeypatch.setattr(_peers, "_FLUSH_TIMEOUT", 0)
        with contextlib.suppress(weida.WeidaError):
            stage.pusher.close()


@pytest.mark.parametrize("first_to_close", ["listener", "dialler"])
@pytest.mark.parametrize("pattern", ["publisher", "pair"])
def test_a_listeners_finished_message_outlasts_the_connection(processes, transport, pattern, first_to_close):
    body = random.Random(1).randbytes(unread_size(transport))
    with listen(transport, processes.directory) as listener:
        sender = getattr(listener, pattern)("/p")
        kind = weida.Pair if pattern == "pair" else weida.Subscriber
        with kind(listener.url("/p"), streaming=True) as receiver:
            if pattern == "publisher":
                sender.wait_for_subscribers(timeout=PATIENCE)
            with sender.open() as writer:
                writer.write(body)
            (listener if first_to_close == "listener" else receiver).close()
            until(lambda: not receiver._inner._peers.paths)
            assert b"".join(receiver.recv_stream(PATIENCE)) == body


def test_a_finished_reply_outlasts_its_replier(listener, transport):
    body = random.Random(1).randbytes(unread_size(transport))
    listener.replier("/p", lambda request: body)
    with weida.Requester(listener.url("/p")) as requester, requester.open() as exchange:
        exchange.finish()
        reply = exchange.reply(PATIENCE)
        listener.close(PATIENCE)
        until(lambda: not requester._inner._peers.paths)
        assert b"".join(reply) == body


def test_a_whole_message_is_delivered_if_an_earlier_one_never_begins(server):
    puller = server.puller("/p")
    with weida.Pusher(server.url("/p")) as pusher:
        link = pusher._inner._peers.usable()[0].link
        start = _wire.encode(_wire.Data(endpoint="/p"))[:1]  # as if the rest were in a lost packet
        pusher._thread.call(lambda: link.write(link.next_stream(True), start, end=False))
        pusher.send(b"has a receipt")
    server.close()
    assert puller.recv(PATIENCE).body == b"has a receipt"


def test_a_listener_that_closes_takes_what_waits_in_the_kernel(processes):
    bodies = [random.Random(n).randbytes(unread_size("unix")) for n in range(5)]
    with listen("unix", processes.directory) as listener:
        puller = listener.puller("/p")
        with weida.Pusher(listener.url("/p")) as pusher:
            pusher.send(b"connected")
            puller.recv(PATIENCE)

            async def send_and_close():  # on the listener's loop, which cannot accept a socket in between
                for body in bodies:
                    await pusher._inner.send(body)
                await listener._inner.close()

            pusher._thread.run(send_and_close())
    assert [puller.recv(PATIENCE).body for _ in bodies] == bodies


def test_closing_with_unread_messages_is_logged(listener, caplog):
    puller = listener.puller("/p")
    for is_read in (True, False):
        with weida.Pusher(listener.url("/p")) as pusher:
            pusher.send(b"x")
            if is_read:
                puller.recv(PATIENCE)
                pusher.linger(PATIENCE)
        assert ("call linger first" in caplog.text) != is_read


def test_linger_waits_for_a_frozen_go_receiver(processes, transport):
    if transport == "unix":
        url = f"weida+unix://{urllib.parse.quote(str(processes.directory / 's'), safe='')}/p"
        peer = processes.start(program("WEIDA_BIN"), "serve", "--sink", url)
    else:
        peer, url = processes.serve("--sink")
    with weida.Pusher(url, connect_timeout=PATIENCE) as pusher:
        with pusher.open() as writer:
            peer.send_signal(signal.SIGSTOP)
            os.waitpid(peer.pid, os.WUNTRACED)
            writer.write(b"late")
            with pytest.raises(weida.UnknownOutcomeError, match="has not read"):
                pusher.linger(BRIEFLY)
            peer.send_signal(signal.SIGCONT)
        pusher.linger(PATIENCE)
    assert peer.stdout.readline() == b"late\n"

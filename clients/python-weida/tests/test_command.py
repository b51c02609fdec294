"""Each pattern against the weida command, in both directions."""

import random
import subprocess

import pytest
from conftest import PATIENCE, in_background, program

import weida

LINES = [b"line %d" % n for n in range(400)]
TEXT = b"".join(line + b"\n" for line in LINES)


def test_requests_to_go(processes):
    identity = weida.Identity.open(processes.directory / "keys" / "mine")
    assert processes.weida("identity", "--identity", "keys/mine").stdout.decode().strip() == identity.fingerprint
    _, url = processes.serve("--echo", "--allow", identity.fingerprint)
    with weida.Requester(url + "\n", identity=identity) as requester:
        for size in (0, 1, 65_536, 2_000_000):
            body = random.Random(size).randbytes(size)
            reply = requester.request(body)
            assert (reply.body, reply.peer) == (body, weida.Identity.open(processes.directory / "identity").fingerprint)


def test_requests_from_go(processes, server):
    assert processes.weida("request", server.url("/echo"), data=TEXT[:800]).stdout.startswith(TEXT[:800])
    assert processes.weida("request", server.url("/who"), "--data", "x").stdout == processes.weida("identity").stdout
    assert processes.weida("request", server.url("/no"), "--data", "x", check=False).returncode == 1


def test_pushes_to_go(processes):
    with open(processes.directory / "out", "wb") as out:
        sink, url = processes.serve("--sink", "--count", str(len(LINES)), stdout=out)
    with weida.Pusher(url) as pusher:
        for line in LINES:
            pusher.send(line)
    assert sink.wait(PATIENCE) == 0
    assert (processes.directory / "out").read_bytes() == TEXT


def test_later_pushes_leave_room_for_a_long_one(processes):
    """The sink reads one message at a time, and the later ones together exceed its receive window."""
    bodies = [b"a" * (7 << 20)] + [b"b" * 100_000] * 200
    with open(processes.directory / "out", "wb") as out:
        sink, url = processes.serve("--sink", "--count", str(len(bodies)), stdout=out)
    with weida.Pusher(url) as pusher:
        for body in bodies:
            pusher.send(body, timeout=PATIENCE)
        pusher.flush(PATIENCE)
    assert sink.wait(PATIENCE) == 0
    assert (processes.directory / "out").read_bytes().split() == bodies


def test_pushes_from_go(processes, server):
    puller = server.puller("/p")
    sent = in_background(lambda: processes.weida("send", "--linger", "2m", server.url("/p"), data=TEXT))
    assert [puller.recv(PATIENCE).body for _ in LINES] == LINES
    assert b"accepted" in sent().stderr


def test_subscription_to_go(processes):
    publisher, url = processes.serve("--pub", "--topics", "--subscribers", "1", stdin=subprocess.PIPE)
    lines = LINES[:200]  # the publisher drops what a larger burst would queue
    with weida.Subscriber(url, filters="eur.*") as subscriber:
        publisher.stdin.write(b"".join(b"usd.a\tno\neur.a\t%s\n" % line for line in lines))
        publisher.stdin.flush()
        assert [(m.topic, m.body) for m in (subscriber.recv(PATIENCE) for _ in lines)] == [("eur.a", b) for b in lines]


def test_subscription_from_go(processes, server):
    publisher = server.publisher("/p")
    sub = processes.start(program("WEIDA_BIN"), "sub", server.url("/p"), "--filter", "a.#", "--count", str(len(LINES)))
    publisher.wait_for_subscribers(timeout=PATIENCE)
    assert publisher.publish(b"no", topic="b") == 0
    assert [publisher.publish(line, topic="a.b") for line in LINES] == [1] * len(LINES)
    assert sub.communicate(timeout=PATIENCE)[0] == TEXT


def test_a_killed_peer_leaves_the_outcome_unknown_and_the_other_takes_over(processes, server):
    victim, url = processes.serve("--echo")
    with weida.Requester([url, server.url("/echo")]) as requester:
        while len({requester.request(b"").peer for _ in range(2)}) < 2:
            pass
        victim.kill()
        victim.wait()
        outcomes = [in_background(lambda: requester.request(b"x", timeout=None))() for _ in range(10)]
    assert sum(isinstance(o, weida.UnknownOutcomeError) for o in outcomes) <= 1
    assert sum(isinstance(o, weida.Message) for o in outcomes) >= 9


def test_certificates_of_an_authority(processes):
    def openssl(name, *extra):
        key = ["-newkey", "ed25519", "-nodes", "-keyout", f"{name}.key"]
        processes.run("openssl", "req", "-x509", *key, "-subj", f"/CN={name}", "-out", f"{name}.crt", *extra)
        return weida.Identity.from_files(processes.directory / f"{name}.crt", processes.directory / f"{name}.key")

    def issue(name, purpose):
        extensions = ["subjectAltName=IP:127.0.0.1", f"extendedKeyUsage={purpose}", "basicConstraints=CA:FALSE"]
        return openssl(name, "-CA", "ca.crt", "-CAkey", "ca.key", *(a for e in extensions for a in ("-addext", e)))

    openssl("ca")
    trust = weida.Trust(ca_file=processes.directory / "ca.crt")
    host, client = issue("host", "serverAuth"), issue("client", "clientAuth")
    with weida.Listener("127.0.0.1:0", host, trust=trust) as listener:
        listener.replier("/who", lambda request: request.peer.encode())
        url = listener.url("/who").replace(host.fingerprint + "@", "")
        with weida.Requester(url, identity=client, trust=trust) as requester:
            assert requester.request(b"").body.decode() == client.fingerprint
        with pytest.raises(weida.UntrustedError, match="localhost"):
            weida.Requester(url.replace("127.0.0.1", "localhost"), identity=client, trust=trust)
        with pytest.raises(weida.ConnectError, match="TLS"):  # a certificate for another purpose
            weida.Requester(url, identity=host, trust=trust)
        stranger = openssl("stranger", "-addext", "subjectAltName=IP:127.0.0.1")  # the CA has not signed it
        with pytest.raises(weida.ConnectError, match="TLS"):
            weida.Requester(url, identity=stranger, trust=trust)
        with pytest.raises(weida.UntrustedError):
            weida.Requester(url, identity=client, trust=weida.Trust(ca_file=processes.directory / "stranger.crt"))
        refused = processes.weida("request", url, "--trust-ca", "ca.crt", "--data", "x", check=False)
        assert refused.returncode == 1 and not refused.stdout

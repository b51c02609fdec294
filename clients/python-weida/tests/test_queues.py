"""Producers and consumers against the real broker."""

import asyncio
import collections
import hashlib
import random
import signal

import pytest
from conftest import PATIENCE, Broker, Path, in_background, program, until

import weida
from weida import _session, _wire


def test_credit_settlement_and_requeueing(processes):
    broker = Broker(processes)
    key = hashlib.sha256(b"first").digest()
    with weida.Producer(broker.url) as producer:
        for _ in range(2):
            assert producer.send(b"", id=key, topic="a.b", content_type="text/x") is weida.Level.STORED
        for n in range(1, 10):
            producer.send(b"%d" % n)
    with weida.Consumer(broker.url, credit=3) as consumer:
        first, second, third = (consumer.recv(PATIENCE) for _ in range(3))
        assert (first.body, first.id, first.attempt) == (b"", key, 1)
        assert (first.topic, first.content_type) == ("a.b", "text/x")
        with pytest.raises(TimeoutError):
            consumer.recv(0.2)
        assert broker.queue()["unsettled"] == 3
        first.settle()
        first.requeue()  # too late
        assert consumer.recv(PATIENCE).body == b"3"
        second.requeue()
        third.settle()
        again = next(d for d in consumer if d.body == b"1" or d.settle())
        assert (again.id, again.attempt) == (second.id, 2)
        again.settle()  # close sends it
    with weida.Consumer(broker.url) as consumer:
        rest = [consumer.recv(PATIENCE).body for _ in range(broker.queue()["messages"])]
    assert b"3" in rest and not {b"", b"1", b"2"} & set(rest)


def test_rights_and_limits_give_clear_errors(processes):
    allowed, other = weida.Identity.generate(), weida.Identity.generate()
    rights = f'publish = ["{allowed.fingerprint}"]\nconsume = ["{allowed.fingerprint}"]\nmax_bytes = "256KiB"'
    broker = Broker(processes, rights, f'clients = ["{allowed.fingerprint}", "{other.fingerprint}"]')
    with pytest.raises(weida.ConnectError, match="trust this identity"):
        weida.Producer(broker.url, connect_timeout=None)
    with weida.Producer(broker.url, identity=other) as producer, pytest.raises(weida.RefusedError, match="may not"):
        producer.send(b"x", timeout=None)
    with weida.Consumer(broker.url, identity=other) as consumer, pytest.raises(weida.RefusedError, match="may not"):
        consumer.recv(PATIENCE)
    with weida.Producer(broker.url + "x", identity=allowed) as producer, pytest.raises(weida.RefusedError):
        producer.send(b"x", timeout=None)
    with weida.Producer(broker.url, identity=allowed) as producer:
        producer.send(b"a" * 200_000)
        waiting = producer.submit(b"b" * 200_000, timeout=PATIENCE)
        until(lambda: broker.queue()["refused"])
        with weida.Consumer(broker.url, identity=allowed, max_message_bytes=10) as consumer:
            with pytest.raises(weida.WeidaError, match="stays in the queue"):
                consumer.recv(PATIENCE)
        assert not waiting.done()
        with weida.Consumer(broker.url, identity=allowed) as consumer:
            for letter in (b"a", b"b"):
                delivery = consumer.recv(PATIENCE)
                assert delivery.body == letter * 200_000
                delivery.settle()
        assert waiting.result() is weida.Level.STORED


def test_a_permanent_refusal_is_known_by_its_reason():
    def is_retried(frame):
        return isinstance(_session._reply_error(_wire.decode(frame)[0]), _session.Rejected)

    assert not is_retried(bytes.fromhex("570206a20002184001"))  # REJECTED, NOT_AUTHORIZED, and no text
    assert not is_retried(_wire.encode(_wire.Error(2, "a reason of the future", 99)))
    assert is_retried(_wire.encode(_wire.Error(2, "the queue is full")))
    assert is_retried(bytes.fromhex("570206a20002184040"))  # key 64 is not an integer


def test_a_lost_confirm_is_unknown_and_a_resend_is_stored_once(processes):
    broker = Broker(processes)
    key = bytes(range(32))
    with Path(broker.url) as path, weida.Producer(path.url) as producer:
        path.loss_back = 1
        with pytest.raises(weida.UnknownOutcomeError):
            producer.send(b"x", id=key, timeout=0.5)
        path.loss_back = 0
        assert producer.send(b"x", id=key) is weida.Level.STORED
    assert broker.queue()["messages"] == 1


def test_a_reply_is_no_confirm(server):
    with weida.Producer(server.url("/echo")) as producer, pytest.raises(weida.UnknownOutcomeError, match="not a queue"):
        producer.send(b"x")


def test_what_is_confirmed_is_stored_once_through_kills_stops_losses_and_cancellations(processes):
    broker, draw = Broker(processes), random.Random(7)
    confirmed, unsent = set(), set()

    async def produce(producer, name, done):
        for n in range(1 << 30):
            body = b"%d %d" % (name, n)
            try:
                async with asyncio.timeout(draw.choice([0.001, None, None, None])):
                    await producer.send(body, timeout=draw.choice([0.002, 0.2, PATIENCE]))
                confirmed.add(body)
            except (weida.ConnectError, weida.RefusedError):
                unsent.add(body)
            except (TimeoutError, weida.UnknownOutcomeError):
                pass
            if done.is_set():
                return

    async def main(url):
        done = asyncio.Event()
        async with weida.AsyncProducer(url) as producer, asyncio.TaskGroup() as tasks:
            for name in range(8):
                tasks.create_task(produce(producer, name, done))
            for ending in (signal.SIGKILL, signal.SIGTERM, None):
                goal = len(confirmed) + 50
                await asyncio.to_thread(until, lambda goal=goal: len(confirmed) > goal)
                if ending:
                    broker.process.send_signal(ending)
                    await asyncio.to_thread(broker.process.wait)
                    await asyncio.to_thread(broker.start)
            done.set()

    with Path(broker.url) as path:
        path.loss_there = path.loss_back = 0.03
        asyncio.run(main(path.url))
    with weida.Consumer(broker.url, credit=256) as consumer:
        stored = collections.Counter()
        for _ in range(broker.queue()["messages"]):
            delivery = consumer.recv(PATIENCE)
            stored[delivery.body] += 1
            delivery.settle()
    assert confirmed <= set(stored) and not unsent & set(stored) and max(stored.values()) == 1


@pytest.mark.parametrize("weirs_udp", ["open", "blocked"])
def test_ledger_from_weir_through_a_broker_that_is_killed(processes, weirs_udp):
    records, kills = 1200, 3
    broker, weir = Broker(processes, web=weirs_udp == "blocked"), program("WEIR_BIN")
    firewall = Path(broker.url)
    firewall.loss_there = 1
    urls = f"{firewall.url},{broker.web_url}" if broker.web else broker.url
    processes.environment["WEIR_DRAIN_BACKOFF_MAX"] = "200ms"
    processes.start(weir, "run", "--admin", "", "--sink", "weida", "--sink-url", urls)
    acked = [b"record %d" % n for n in range(records)]
    share = records // kills
    seen, ids = collections.Counter(), {}
    with firewall, weida.Consumer(broker.url) as consumer:

        def consume(count):
            while len(seen) < count:
                delivery = consumer.recv(PATIENCE)
                assert ids.setdefault(delivery.body, delivery.id) == delivery.id
                assert not seen[delivery.body] or delivery.attempt > 1
                seen[delivery.body] += 1
                delivery.settle()

        for start in range(0, records, share):
            lines = b"\n".join(acked[start : start + share])
            pushed = in_background(lambda lines=lines: processes.run(weir, "push", "--wait", "2m", data=lines))
            consume(start + share // 3)
            broker.kill()
            broker.start()
            assert pushed().returncode == 0
        consume(records)
    assert set(seen) == set(acked)
    print(f"acked {records}, kills {kills}, lost {len(set(acked) - set(seen))}, duplicates {seen.total() - records}")


def test_a_worker_can_wait_for_its_queue_but_not_for_a_permission(processes, caplog):
    broker = Broker(processes)
    config = processes.directory / "broker.toml"
    without_queue = config.read_text()
    url = broker.url + "later"

    def restart(settings):
        broker.kill()
        config.write_text(settings)
        broker.start()

    with weida.Consumer(url, wait_for_queue=True) as consumer:
        for rounds in (1, 2):  # the queue is added, and then removed and added again
            until(lambda rounds=rounds: caplog.text.count("waiting for the queue") == rounds)
            restart(without_queue + '[[queue]]\npath = "/qlater"\n')
            with weida.Producer(url) as producer:
                producer.send(b"job")
            job = consumer.recv(PATIENCE)
            assert job.body == b"job"
            job.settle()
            if rounds == 1:
                restart(without_queue)
        restart(without_queue + f'[[queue]]\npath = "/qlater"\nconsume = ["{weida.Identity.generate().fingerprint}"]\n')
        with pytest.raises(weida.RefusedError, match="may not consume"):
            while True:
                consumer.recv(PATIENCE)  # a redelivery may come first

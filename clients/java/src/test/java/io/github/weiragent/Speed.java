package io.github.weiragent;

import java.nio.file.Path;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;

/** Prints the rates of the client for clients/speed.py. It uses only what every release has. */
final class Speed {
	private static final int FLIGHT = 50_000;

	private Speed() {}

	/** Calls work, which returns how many records were acked, and returns the records per second. */
	private static double rate(double seconds, Callable<Integer> work) throws Exception {
		long began = System.nanoTime();
		long records = 0;
		while (System.nanoTime() - began < seconds * 1e9) {
			records += work.call();
		}
		return records * 1e9 / (System.nanoTime() - began);
	}

	private static double warmRate(Callable<Integer> work) throws Exception {
		rate(2, work); // for the JIT
		return rate(0.6, work);
	}

	private static int flight(Path socket, byte[] record) throws Exception {
		AtomicInteger acked = new AtomicInteger();
		try (Producer producer = new Producer(new Producer.Options().path(socket))) {
			for (int i = 0; i < FLIGHT; i++) {
				producer.send(record, o -> acked.addAndGet(o.state() == State.ACKED ? 1 : 0));
			}
		}
		return acked.get();
	}

	public static void main(String[] args) throws Exception {
		Path socket = Path.of(args[0]);
		byte[] record = new byte[256];
		List<byte[]> batch = Collections.nCopies(1000, record);
		try (Client client = new Client(socket)) {
			double one = warmRate(() -> {
				client.push(record);
				return 1;
			});
			double many = warmRate(() -> flight(socket, record));
			double batches = warmRate(() -> client.pushBatch(batch).length);
			System.out.printf("one at a time %.0f records/s, 256 in flight %.0f, batches of 1,000 %.0f%n", one, many,
					batches);
		}
	}
}

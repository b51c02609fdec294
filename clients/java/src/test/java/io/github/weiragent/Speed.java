package io.github.weiragent;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/** Sends the bursts of clients/speed.py. It uses only what every release has. */
final class Speed {
	private static final byte[] RECORD = new byte[256];
	private static final List<byte[]> BATCH = Collections.nCopies(1000, RECORD);

	private Speed() {}

	private static int burst(String name, Client client, Producer producer) throws Exception {
		AtomicInteger acked = new AtomicInteger();
		switch (name) {
			case "single" -> {
				while (acked.get() < 100) {
					client.push(RECORD);
					acked.incrementAndGet();
				}
			}
			case "producer" -> {
				for (int i = 0; i < 10_000; i++) {
					producer.send(RECORD, o -> acked.addAndGet(o.state() == State.ACKED ? 1 : 0));
				}
				producer.flush(Duration.ofMinutes(1));
			}
			default -> {
				for (int i = 0; i < 20; i++) {
					for (boolean ok : client.pushBatch(BATCH)) {
						acked.addAndGet(ok ? 1 : 0);
					}
				}
			}
		}
		return acked.get();
	}

	public static void main(String[] args) throws Exception {
		Path socket = Path.of(args[0]);
		var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
		try (Client client = new Client(socket); Producer producer = new Producer(new Producer.Options().path(socket))) {
			for (String line = in.readLine(); line != null; line = in.readLine()) {
				System.out.println(burst(line, client, producer));
			}
		}
	}
}

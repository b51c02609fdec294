package io.github.weiragent;

import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.List;

/**
 * Queues log lines for weir. A background thread resends them until they are acked, so a daemon
 * restart may duplicate lines but loses none. Lines that do not fit are dropped, and a WARN record
 * reports how many.
 */
final class LogQueue {
	private static final int BATCH_RECORDS = 512;
	private static final int BATCH_BYTES = 1 << 20;
	private static final int MAX_LINE_BYTES = 8 << 20;
	private static final long FIRST_PAUSE_MILLIS = 50;
	private static final long MAX_PAUSE_MILLIS = 2000;

	private final Client client;
	private final long queueBytes;
	private final long waitNanos;
	private final Thread thread = new Thread(this::run, "weir-log");

	// Guarded by this.
	private final Deque<byte[]> lines = new ArrayDeque<>();
	private int waiting; // lines queued or in flight
	private long bytes; // their total size
	private boolean full;
	private long unreported; // drops not yet reported in a record
	private long dropped;
	private boolean closed;

	/** Creates a queue. A null or empty path selects the default of {@link Client#Client()}. */
	LogQueue(String path, long queueBytes, Duration wait) {
		client = path == null || path.isEmpty() ? new Client() : new Client(Path.of(path));
		this.queueBytes = queueBytes;
		waitNanos = wait.toNanos();
		thread.setDaemon(true);
		thread.start();
	}

	/**
	 * Queues a line without its terminator, waiting if the queue is full. After one call times out,
	 * later ones drop their lines immediately until space is freed.
	 */
	synchronized void add(byte[] text) {
		int length = text.length;
		while (length > 0 && (text[length - 1] == '\n' || text[length - 1] == '\r')) {
			length--;
		}
		if (length == 0) {
			return;
		}
		if (length > MAX_LINE_BYTES || !awaitCapacity(length)) {
			dropped++;
			unreported++;
			return;
		}
		lines.add(length == text.length ? text : Arrays.copyOf(text, length));
		waiting++;
		bytes += length;
		notifyAll();
	}

	private boolean awaitCapacity(int length) {
		long until = System.nanoTime() + waitNanos;
		while (!closed && bytes > 0 && bytes + length > queueBytes) {
			long left = until - System.nanoTime();
			if (full || left <= 0 || !pause(left)) {
				full = true;
				return false;
			}
		}
		return !closed;
	}

	/** Waits for a notification. If interrupted, returns false and keeps the interrupt flag. */
	private boolean pause(long nanos) {
		try {
			wait(nanos / 1_000_000 + 1);
			return true;
		} catch (InterruptedException e) {
			Thread.currentThread().interrupt();
			return false;
		}
	}

	synchronized long dropped() {
		return dropped;
	}

	/**
	 * Flushes for at most limit, then stops accepting lines. Returns the number of lost lines that
	 * no record reports.
	 */
	long close(Duration limit) {
		long until = System.nanoTime() + limit.toNanos();
		long lost;
		synchronized (this) {
			while (waiting + unreported > 0) {
				long left = until - System.nanoTime();
				if (left <= 0 || !pause(left)) {
					break;
				}
			}
			closed = true;
			lost = waiting + unreported;
			notifyAll();
		}
		thread.interrupt();
		return lost;
	}

	private void run() {
		List<byte[]> batch = new ArrayList<>();
		try {
			while (true) {
				long drops = take(batch);
				if (drops > 0) {
					push(List.of(warning(drops)));
				}
				int refused = push(batch);
				synchronized (this) {
					unreported += refused - drops;
					dropped += refused;
					waiting -= batch.size();
					for (byte[] line : batch) {
						bytes -= line.length;
					}
					full = false;
					notifyAll();
				}
			}
		} catch (InterruptedException e) {
			client.close();
		}
	}

	/** Waits for lines and moves them to batch. Returns the number of unreported drops. */
	private synchronized long take(List<byte[]> batch) throws InterruptedException {
		while (lines.isEmpty() && unreported == 0) {
			wait();
		}
		batch.clear();
		for (long size = 0; !lines.isEmpty() && batch.size() < BATCH_RECORDS; ) {
			size += lines.peek().length;
			if (!batch.isEmpty() && size > BATCH_BYTES) {
				break;
			}
			batch.add(lines.remove());
		}
		return unreported;
	}

	/** Retries until each line is acked or permanently refused. Returns the number refused. */
	private int push(List<byte[]> batch) throws InterruptedException {
		List<byte[]> rest = batch;
		for (long pause = FIRST_PAUSE_MILLIS; !rest.isEmpty(); pause = Math.min(2 * pause, MAX_PAUSE_MILLIS)) {
			try {
				rest = unacked(rest, client.pushBatch(rest));
				if (rest.isEmpty()) {
					break;
				}
			} catch (WeirException e) {
				if (e.state() == State.REFUSED) {
					int half = rest.size() / 2;
					return half == 0 ? 1 : push(rest.subList(0, half)) + push(rest.subList(half, rest.size()));
				}
			}
			Thread.sleep(pause);
		}
		return 0;
	}

	private static List<byte[]> unacked(List<byte[]> batch, boolean[] acked) {
		List<byte[]> rest = new ArrayList<>();
		for (int i = 0; i < acked.length; i++) {
			if (!acked[i]) {
				rest.add(batch.get(i));
			}
		}
		return rest;
	}

	private static byte[] warning(long lines) {
		return ("{\"time\":\"" + Instant.now() + "\",\"level\":\"WARN\","
				+ "\"message\":\"log lines were dropped: weir was not accepting them\",\"dropped\":" + lines
				+ "}").getBytes(StandardCharsets.UTF_8);
	}
}

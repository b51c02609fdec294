package io.github.weiragent;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.List;
import java.util.function.BooleanSupplier;

/**
 * Queues log lines for weir. A background thread resends them until they are acked, and weir
 * stores each once. See docs/guides/clients.md, "Log handlers".
 */
final class LogQueue {
	private static final int BATCH_RECORDS = 512;
	private static final int BATCH_BYTES = 1 << 20;
	private static final int MAX_LINE_BYTES = 8 << 20;
	private static final long FIRST_PAUSE_MILLIS = 50;
	private static final long MAX_PAUSE_MILLIS = 500;
	private static final long REPORT_MILLIS = 1000; // between two reports of drops on standard error

	private final Client client;
	private final long queueBytes;
	private final long waitNanos;
	private final long ackNanos;
	private final Thread thread = new Thread(this::run, "weir-log");
	private final Thread hook = new Thread(this::exit, "weir-log-exit");

	// Owned by the thread.
	private final Writer writer = new Writer();
	private long oldConnection = -1; // up to this one of the client's, the daemon lacks numbered pushes

	// Guarded by this.
	private final Deque<byte[]> lines = new ArrayDeque<>();
	private long bytes; // queued or in flight
	private long added; // positions in the sequence of lines
	private long settled;
	private long warned; // lines up to here were reported on standard error
	private long dropped;
	private long unnoticed; // drops not yet reported in a record
	private long unprinted; // drops not yet reported on standard error
	private long printAt = System.nanoTime();
	private boolean up; // connected, and the latest push did not fail
	private boolean dropping; // a call has waited for room in vain, so the next ones do not wait
	private boolean stalled; // the same for a wait for acks
	private boolean exiting; // the JVM may halt as soon as a call returns
	private boolean closed;

	/**
	 * Creates a queue. A null or empty path selects the default of {@link Client#Client()}. wait
	 * bounds a wait for room, and ackWait a wait for acks.
	 */
	LogQueue(String path, long queueBytes, Duration wait, Duration ackWait) {
		client = Client.forAddress(path);
		this.queueBytes = queueBytes;
		waitNanos = Times.nanos(wait);
		ackNanos = Times.nanos(ackWait);
		try {
			Runtime.getRuntime().addShutdownHook(hook);
		} catch (IllegalStateException e) {
			exiting = true;
		}
		thread.setDaemon(true);
		thread.start();
	}

	/** Queues a line without its terminator, or drops it. If acked is set, waits for its ack. */
	synchronized void add(byte[] text, boolean acked) {
		int length = text.length;
		while (length > 0 && (text[length - 1] == '\n' || text[length - 1] == '\r')) {
			length--;
		}
		if (length == 0) {
			return;
		}
		if (length <= MAX_LINE_BYTES && awaitRoom(length) && !closed) {
			lines.add(length == text.length ? text : Arrays.copyOf(text, length));
			added++;
			bytes += length;
		} else {
			drop(1);
		}
		notifyAll();
		if (acked || exiting || closed) {
			flush(stalled || closed ? 0 : ackNanos);
		}
	}

	private boolean awaitRoom(int length) {
		if (fits(length) || (!dropping && await(() -> fits(length), waitNanos))) {
			return true;
		}
		// A daemon that is only slow costs each call its wait, but not its line.
		dropping = !up || bytes + length - queueBytes - BATCH_BYTES > queueBytes;
		return !dropping;
	}

	private boolean fits(int length) {
		return bytes == 0 || bytes + length <= queueBytes;
	}

	/**
	 * Waits until done, the timeout or close. An interrupt does not end the wait, since a canceled
	 * task's last lines matter too, but stays set.
	 */
	private boolean await(BooleanSupplier done, long nanos) {
		long until = System.nanoTime() + nanos;
		boolean interrupted = false;
		for (long left = nanos; left > 0 && !closed && !done.getAsBoolean(); left = until - System.nanoTime()) {
			try {
				wait(left / 1_000_000 + 1);
			} catch (InterruptedException e) {
				interrupted = true;
			}
		}
		if (interrupted) {
			Thread.currentThread().interrupt();
		}
		return done.getAsBoolean();
	}

	/** Waits for the acks of the queued lines, and reports what the process would lose if it ended. */
	private void flush(long nanos) {
		long goal = added;
		stalled |= !await(() -> settled >= goal && unnoticed == 0, nanos);
		printDrops(true);
		long pending = goal - Math.max(settled, warned);
		if (pending > 0) {
			warned = goal;
			print(pending, exiting || closed ? "were dropped" : "are not stored yet, and are lost if the process ends");
		}
	}

	private synchronized void exit() {
		exiting = true;
		flush(ackNanos);
	}

	private void drop(long count) {
		dropped += count;
		unnoticed += count;
		unprinted += count;
		printDrops(false);
	}

	private void printDrops(boolean now) {
		if (unprinted > 0 && (now || System.nanoTime() - printAt >= 0)) {
			long count = unprinted;
			unprinted = 0;
			printAt = System.nanoTime() + REPORT_MILLIS * 1_000_000;
			print(count, "were dropped");
		}
	}

	private static void print(long count, String fate) {
		Writer.STDERR.println("weir: " + count + " log events " + fate);
	}

	synchronized long dropped() {
		return dropped;
	}

	/**
	 * Flushes for at most limit, then stops accepting lines. Returns the number of lost lines that
	 * no record reports.
	 */
	long close(Duration limit) {
		long lost;
		synchronized (this) {
			await(() -> settled == added && unnoticed == 0, Times.nanos(limit));
			lost = added - settled + unnoticed;
			dropped += closed ? 0 : added - settled;
			closed = true;
			flush(0);
			notifyAll();
		}
		thread.interrupt();
		try {
			Runtime.getRuntime().removeShutdownHook(hook);
		} catch (IllegalStateException e) {
			// The JVM is shutting down, and the hook finds nothing left to do.
			return lost;
		}
		return lost;
	}

	private void run() {
		List<byte[]> batch = new ArrayList<>();
		try {
			setUp(client.connectOnce());
			while (true) {
				long drops = take(batch);
				if (drops > 0) {
					push(List.of(warning(drops)));
				}
				settle(batch, drops, push(batch));
			}
		} catch (InterruptedException e) {
			client.close();
		}
	}

	private synchronized void setUp(boolean reached) {
		up = reached;
		printDrops(false);
	}

	private synchronized void settle(List<byte[]> batch, long noticed, int refused) {
		unnoticed -= noticed;
		drop(refused);
		settled += batch.size();
		for (byte[] line : batch) {
			bytes -= line.length;
		}
		up = true;
		dropping = false;
		stalled = false;
		notifyAll();
	}

	/** Waits for lines and moves them to batch. Returns the number of drops that no record reports. */
	private synchronized long take(List<byte[]> batch) throws InterruptedException {
		while (lines.isEmpty() && unnoticed == 0) {
			wait(unprinted > 0 ? REPORT_MILLIS : 0);
			printDrops(false);
		}
		batch.clear();
		for (long size = 0; !lines.isEmpty() && batch.size() < BATCH_RECORDS; ) {
			size += lines.peek().length;
			if (!batch.isEmpty() && size > BATCH_BYTES) {
				break;
			}
			batch.add(lines.remove());
		}
		return unnoticed;
	}

	/** Retries until each line is acked or permanently refused. Returns the number refused. */
	private int push(List<byte[]> batch) throws InterruptedException {
		List<byte[]> rest = batch;
		for (long pause = FIRST_PAUSE_MILLIS; !rest.isEmpty(); pause = Math.min(2 * pause, MAX_PAUSE_MILLIS)) {
			try {
				rest = attempt(rest);
				if (rest.isEmpty()) {
					break;
				}
			} catch (WeirException e) {
				if (e.state() == State.REFUSED) {
					int half = rest.size() / 2;
					writer.settled += half == 0 ? 1 : 0;
					return half == 0 ? 1 : push(rest.subList(0, half)) + push(rest.subList(half, rest.size()));
				}
			}
			setUp(false);
			if (pause < MAX_PAUSE_MILLIS && 2 * pause >= MAX_PAUSE_MILLIS) { // once for each outage
				Writer.STDERR.println("weir: log events are waiting in memory, and are lost if the process ends first");
			}
			Thread.sleep(pause);
		}
		return 0;
	}

	/** Pushes the lines once, and returns those that are not acked. */
	private List<byte[]> attempt(List<byte[]> batch) throws WeirException {
		if (client.connections() > oldConnection) {
			byte[] frame = writer.frame(Durability.DURABLE, 0, Writer.NO_POSITION,
					batch.stream().map(ByteBuffer::wrap).toList());
			try {
				return client.call(MessageType.PUSH_NUMBERED, frame, reply -> {
					writer.check(reply, batch.size());
					writer.settled += batch.size();
					return List.of();
				});
			} catch (WeirException e) {
				if (e instanceof WeirException.UnknownOutcome) {
					writer.unanswered = writer.settled + batch.size();
				}
				if (!writer.fallsBack(e)) {
					throw e;
				}
			}
			oldConnection = client.connections() + 1;
			writer.settled += BATCH_RECORDS; // some of these numbers may be stored, so other lines must not get them
		}
		return unacked(batch, client.pushBatch(batch));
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

package io.github.weiragent;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.channels.Selector;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;
import java.util.function.DoubleSupplier;

/**
 * Pipelines records over one connection, reports their outcomes in order, and reconnects with
 * exponential backoff. It is thread-safe and must be closed.
 *
 * <p>The callback of every accepted record runs exactly once, on the producer's thread. When a
 * connection closes, the records in flight are {@link State#UNKNOWN} and the caller must resend
 * them. Unsent records stay queued for the next connection. A callback should be quick and must not
 * call the producer; a CompletableFuture's {@code future::complete} works well.
 */
public final class Producer implements AutoCloseable {
	/** Options for a Producer. */
	public static final class Options {
		private Path path;
		private int inFlight = 256;
		private long inFlightBytes = 8 << 20;
		private Duration timeout = Times.DEFAULT_TIMEOUT;
		private Duration minBackoff = Duration.ofMillis(50);
		private Duration maxBackoff = Duration.ofSeconds(5);
		private DoubleSupplier jitter = () -> ThreadLocalRandom.current().nextDouble();

		/** Sets the daemon's socket; default as for {@link Client#Client()}. */
		public Options path(Path path) {
			this.path = path;
			return this;
		}

		/** Sets the number of unsettled records at which send blocks; default 256. */
		public Options inFlight(int records) {
			if (records < 1) {
				throw new IllegalArgumentException("weir: inFlight must be positive");
			}
			this.inFlight = records;
			return this;
		}

		/** Limits the size of unsettled frames; default 8 MiB. A larger frame is sent alone. */
		public Options inFlightBytes(long bytes) {
			this.inFlightBytes = bytes;
			return this;
		}

		/** Sets the reply timeout for the oldest record in flight; default 30 s. */
		public Options timeout(Duration timeout) {
			this.timeout = timeout;
			return this;
		}

		/**
		 * Sets the minimum and maximum reconnect delay; defaults 50 ms and 5 s. Jitter shortens
		 * each delay by up to half.
		 */
		public Options backoff(Duration min, Duration max) {
			this.minBackoff = min;
			this.maxBackoff = max;
			return this;
		}

		/** Sets the source of backoff jitter, which returns numbers in [0, 1); default random. */
		public Options jitter(DoubleSupplier jitter) {
			this.jitter = jitter;
			return this;
		}
	}

	private final Path path;
	private final Duration timeout;
	volatile long timeoutNanos; // applies to future sessions
	private final Pipeline pipeline;
	private final Selector selector;
	private final Thread thread;
	// Owned by the I/O thread.
	private final Backoff backoff;
	private Session session;
	private long retryAt = System.nanoTime();

	/** Creates a producer with the default options. */
	public Producer() {
		this(new Options());
	}

	/** Creates a producer, which connects on demand. */
	public Producer(Options options) {
		path = Connection.path(options.path, System.getenv());
		timeout = options.timeout;
		timeoutNanos = Times.positiveNanos(options.timeout, "timeout");
		backoff = new Backoff(Times.positiveNanos(options.minBackoff, "backoff"),
				Times.positiveNanos(options.maxBackoff, "backoff"), options.jitter);
		try {
			selector = Selector.open();
		} catch (IOException e) {
			throw new UncheckedIOException("weir: open a selector", e);
		}
		pipeline = new Pipeline(options.inFlight, options.inFlightBytes, selector::wakeup);
		thread = new Thread(this::run, "weir-producer");
		thread.setDaemon(true);
		thread.start();
	}

	/** Like {@link #send(byte[], Durability, Consumer, Duration)}, with DURABLE and no timeout. */
	public void send(byte[] payload, Consumer<Outcome> report) throws WeirException, InterruptedException {
		send(payload, Durability.DURABLE, report);
	}

	/** Like {@link #send(byte[], Durability, Consumer, Duration)}, with no timeout. */
	public void send(byte[] payload, Durability durability, Consumer<Outcome> report)
			throws WeirException, InterruptedException {
		add(payload, durability, report, Times.FOREVER_NANOS);
	}

	/**
	 * Queues a copy of a record of 1 byte to 16 MiB, blocking while the producer is full. report is
	 * called once with the outcome, unless send throws or returns false.
	 *
	 * @return false if the wait timed out and the record was not accepted
	 */
	public boolean send(byte[] payload, Durability durability, Consumer<Outcome> report, Duration wait)
			throws WeirException, InterruptedException {
		return add(payload, durability, report, Times.nanos(wait));
	}

	private boolean add(byte[] payload, Durability durability, Consumer<Outcome> report, long nanos)
			throws WeirException, InterruptedException {
		if (report == null) {
			throw new NullPointerException("weir: report");
		}
		checkNotInCallback();
		return pipeline.add(new Pipeline.Entry(Requests.push(MessageType.PUSH, payload, durability), report), nanos);
	}

	/** Waits until all earlier records have an outcome. Returns false on timeout. */
	public boolean flush(Duration wait) throws InterruptedException {
		checkNotInCallback();
		return pipeline.await(Times.nanos(wait));
	}

	/** Calls {@link #close(Duration)} with the configured timeout. */
	@Override
	public void close() {
		close(timeout);
	}

	/**
	 * Stops accepting records, waits for the outstanding outcomes, and closes the connection. All
	 * callbacks have run when it returns. On timeout or interrupt, the remaining records are
	 * reported as UNKNOWN; {@link WeirException.Closed} marks those that were never sent.
	 *
	 * @return whether every record was settled in time, by a reply or a connection failure
	 */
	public boolean close(Duration wait) {
		checkNotInCallback();
		pipeline.shut();
		boolean all = false;
		boolean interrupted = false;
		try {
			all = pipeline.await(Times.nanos(wait));
		} catch (InterruptedException e) {
			interrupted = true;
		}
		pipeline.end();
		while (thread.isAlive()) {
			try {
				thread.join();
			} catch (InterruptedException e) {
				interrupted = true;
			}
		}
		if (interrupted) {
			Thread.currentThread().interrupt();
		}
		return all;
	}

	private void checkNotInCallback() {
		if (Thread.currentThread() == thread) {
			throw new IllegalStateException("weir: a callback must not call its producer");
		}
	}

	private void run() {
		try {
			while (!pipeline.ended()) {
				step();
			}
		} catch (IOException e) {
			throw new UncheckedIOException("weir: wait for the socket", e);
		} finally {
			abandon();
		}
	}

	/** Performs any pending I/O, then waits for more work. */
	private void step() throws IOException {
		Thread.interrupted(); // an interrupt left by a callback would make select spin
		if (session == null) {
			connectOrWait();
			return;
		}
		WeirException error = session.step();
		if (error != null) {
			closeSession(error);
		} else if (pipeline.park(session.wantsRecords())) {
			session.await();
		}
	}

	private void connectOrWait() throws IOException {
		if (!pipeline.hasWaiting()) {
			if (pipeline.park(true)) {
				Connection.select(selector, Times.FOREVER_NANOS);
			}
			return;
		}
		long pause = retryAt - System.nanoTime();
		if (pause > 0) {
			if (pipeline.park(false)) {
				Connection.select(selector, pause);
			}
			return;
		}
		try {
			session = new Session(new Connection(path, selector), pipeline, timeoutNanos);
		} catch (WeirException e) {
			// Connect errors are not reported: queued records wait for the next attempt.
			retryAt = System.nanoTime() + backoff.nanosAfter(false);
		}
	}

	private void closeSession(WeirException error) {
		boolean progressed = session.end(error);
		session = null;
		retryAt = System.nanoTime() + backoff.nanosAfter(progressed);
	}

	private void abandon() {
		pipeline.shut();
		if (session != null) {
			closeSession(new WeirException.UnknownOutcome("the producer was closed before the reply arrived", null));
		}
		for (Pipeline.Entry e = pipeline.take(); e != null; e = pipeline.take()) {
			Session.runCallback(e.report,
					Outcome.of(new WeirException.Closed("the producer was closed before the record was sent")));
			pipeline.settled(1, e.frame.length);
		}
		try {
			selector.close();
		} catch (IOException e) {
			throw new UncheckedIOException("weir: close the selector", e);
		}
	}
}

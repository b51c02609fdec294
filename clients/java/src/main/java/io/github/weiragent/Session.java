package io.github.weiragent;

import java.io.IOException;
import java.nio.channels.SelectionKey;
import java.util.ArrayDeque;
import java.util.function.Consumer;

/**
 * One connection of a producer. It writes records from the pipeline and passes the replies to their
 * callbacks. It is not thread-safe. When a method returns an error, the caller must pass it to
 * {@link #end}.
 */
final class Session {
	private static final System.Logger LOG = System.getLogger("io.github.weiragent");

	private final Connection connection;
	private final Pipeline pipeline;
	private final long timeoutNanos;

	private final ArrayDeque<Pipeline.Entry> inFlight = new ArrayDeque<>(); // dequeued, not settled
	private Pipeline.Entry current; // partly buffered; the last entry of inFlight
	private int currentAt;
	private long dequeued; // frame bytes dequeued on this connection
	private long wrote; // bytes written to the socket
	private boolean writing = true; // false after a write error
	private boolean progressed; // a record was acked or refused
	private long deadline; // reply deadline of the oldest record in flight
	private int settledRecords; // reported, but not yet released in the pipeline
	private long settledBytes;

	Session(Connection connection, Pipeline pipeline, long timeoutNanos) {
		this.connection = connection;
		this.pipeline = pipeline;
		this.timeoutNanos = timeoutNanos;
	}

	/** Writes and reads without blocking. Returns a fatal error, or null. */
	WeirException step() {
		WeirException error = null;
		if (inFlight.isEmpty() && pipeline.hasWaiting()) {
			error = read(); // detect EOF, or unsolicited data that would pass for a reply
		}
		if (error == null) {
			error = write();
		}
		if (error == null) {
			error = read();
		}
		if (error == null && !inFlight.isEmpty() && System.nanoTime() - deadline >= 0) {
			error = new WeirException.TimedOut("timed out waiting for a reply");
		}
		return error;
	}

	/** Reports whether the session could write a new record now. */
	boolean wantsRecords() {
		return writing && !connection.pending();
	}

	/** Waits until {@link #step} has work to do. */
	void await() throws IOException {
		int ops = writing && connection.pending() ? SelectionKey.OP_READ | SelectionKey.OP_WRITE : SelectionKey.OP_READ;
		connection.await(ops, inFlight.isEmpty() ? Times.FOREVER_NANOS : deadline - System.nanoTime());
	}

	/**
	 * Closes the connection, settles the records in flight, and requeues those that are entirely
	 * unwritten. Returns whether any record was acked or refused.
	 */
	boolean end(WeirException error) {
		connection.close();
		while (!inFlight.isEmpty() && inFlight.peekLast().start >= wrote) {
			pipeline.putBack(inFlight.pollLast());
		}
		while (!inFlight.isEmpty()) {
			settle(Outcome.of(error));
		}
		releaseCapacity();
		return progressed;
	}

	private WeirException write() {
		try {
			while (writing) {
				fill();
				if (!connection.pending()) {
					return null;
				}
				int n = connection.flush();
				if (n == 0 && connection.pending()) {
					return null;
				}
				wrote += n;
			}
			return null;
		} catch (IOException e) {
			if (wrote == 0) {
				return new WeirException.UnknownOutcome("write: " + Connection.describe(e), e);
			}
			// Replies may still be readable, including a Nack that explains the failure.
			writing = false;
			return null;
		}
	}

	/** Fills the connection's write buffer with frames. */
	private void fill() {
		for (;;) {
			if (current == null) {
				current = pipeline.take();
				if (current == null) {
					return;
				}
				if (inFlight.isEmpty()) {
					deadline = System.nanoTime() + timeoutNanos;
				}
				currentAt = 0;
				current.start = dequeued;
				dequeued = current.end();
				inFlight.add(current);
			}
			currentAt += connection.put(current.frame, currentAt);
			if (currentAt < current.frame.length) {
				return;
			}
			current = null;
		}
	}

	private WeirException read() {
		try {
			if (!connection.read()) {
				return new WeirException.UnknownOutcome("the daemon closed the connection", null);
			}
		} catch (IOException e) {
			return new WeirException.UnknownOutcome("read: " + Connection.describe(e), e);
		}
		WeirException error = handleReplies();
		if (settledRecords > 0) {
			deadline = System.nanoTime() + timeoutNanos;
			releaseCapacity();
		}
		return error;
	}

	/** Settles a record for each complete reply. */
	private WeirException handleReplies() {
		while (!inFlight.isEmpty()) {
			Pipeline.Entry first = inFlight.peek();
			try {
				if (connection.reply(MessageType.PUSH) == null) {
					return null;
				}
				if (first.end() > wrote) {
					return unwritten();
				}
				progressed = true;
				settle(Outcome.ACKED);
			} catch (WeirException.Transient e) {
				if (first.end() > wrote) {
					return unwritten();
				}
				settle(Outcome.of(e));
			} catch (WeirException.Refused | WeirException.UnknownReason e) {
				if (first.start >= wrote) {
					return unwritten();
				}
				progressed |= e.state() == State.REFUSED;
				settle(Outcome.of(e));
				return new WeirException.UnknownOutcome("the daemon closed after an earlier record: " + e.getMessage(),
						e);
			} catch (WeirException e) {
				return e;
			}
		}
		return connection.hasInput()
				? new WeirException.BadReply(Verdict.UNEXPECTED_REPLY, "no request is in flight") : null;
	}

	private static WeirException unwritten() {
		return new WeirException.BadReply(Verdict.UNEXPECTED_REPLY, "the frame was not fully written");
	}

	private void settle(Outcome outcome) {
		Pipeline.Entry e = inFlight.poll();
		runCallback(e.report, outcome);
		settledRecords++;
		settledBytes += e.frame.length;
	}

	private void releaseCapacity() {
		pipeline.settled(settledRecords, settledBytes);
		settledRecords = 0;
		settledBytes = 0;
	}

	/** Runs a callback. If it throws, other records are not affected. */
	static void runCallback(Consumer<Outcome> report, Outcome outcome) {
		try {
			report.accept(outcome);
		} catch (Throwable t) {
			LOG.log(System.Logger.Level.ERROR, "weir: a callback threw an exception", t);
		}
	}
}

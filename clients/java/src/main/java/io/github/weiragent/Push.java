package io.github.weiragent;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * One call of {@link Producer#push}. It waits in the pipeline until a connection is about to write its
 * record. Until then the record has no number, so the caller can withdraw it, and then knows that it is
 * not stored. See docs/guides/clients.md, "Pushing from a request handler".
 */
final class Push {
	/** The longest pause between attempts to connect while a push waits. */
	static final long RECONNECT_NANOS = 100_000_000;

	final Pipeline.Entry entry;

	private final CountDownLatch ended = new CountDownLatch(1);
	private WeirException error; // written before ended opens

	Push(byte[] frame) {
		entry = new Pipeline.Entry(frame, this::report);
	}

	private void report(Outcome outcome) {
		WeirException cause = outcome.error();
		end(outcome.state() == State.UNKNOWN ? mayBeStored(cause.text(), cause) : cause);
	}

	/** Ends the call with an error, or with null for an ack. */
	void end(WeirException result) {
		error = result;
		ended.countDown();
	}

	/** Waits for the ack for at most nanos. An interrupt ends the wait, and stays set. */
	void await(long nanos, Pipeline pipeline, Resender resender) throws WeirException {
		String when = "within " + TimeUnit.NANOSECONDS.toMillis(nanos) + " ms";
		boolean done;
		try {
			done = ended.await(nanos, TimeUnit.NANOSECONDS);
		} catch (InterruptedException e) {
			Thread.currentThread().interrupt();
			when = "before the thread was interrupted";
			done = ended.getCount() == 0;
		}
		if (!done) {
			if (pipeline.withdraw(this)) {
				throw new WeirException.NotSent(resender.explain("the record was not sent " + when), resender.trouble);
			}
			throw mayBeStored(resender.explain("no ack " + when), resender.trouble);
		}
		if (error != null) {
			throw error;
		}
	}

	/** Returns the error for a record that cause has kept from being sent. */
	static WeirException notSent(WeirException cause) {
		return new WeirException.NotSent("the record was not sent: " + cause.text(), cause);
	}

	private static WeirException mayBeStored(String why, WeirException cause) {
		return new WeirException.UnknownOutcome("the record may still be stored: " + why, cause);
	}
}

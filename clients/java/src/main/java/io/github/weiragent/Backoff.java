package io.github.weiragent;

import java.util.function.DoubleSupplier;

/** Exponential reconnect backoff. Jitter shortens each delay by up to half. */
final class Backoff {
	private final long minNanos;
	private final long maxNanos;
	private final DoubleSupplier jitter;
	private int failures;

	Backoff(long minNanos, long maxNanos, DoubleSupplier jitter) {
		this.minNanos = minNanos;
		this.maxNanos = maxNanos;
		this.jitter = jitter;
	}

	/** Returns the delay before reconnecting, which is 0 if the last connection made progress. */
	long nanosAfter(boolean progressed) {
		if (progressed) {
			failures = 0;
			return 0;
		}
		double pause = Math.min((double) maxNanos, minNanos * Math.pow(2, failures));
		failures = Math.min(failures + 1, 62);
		return (long) (pause * (1 - jitter.getAsDouble() / 2));
	}
}

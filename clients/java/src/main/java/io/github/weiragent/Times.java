package io.github.weiragent;

import java.time.Duration;

/** Durations as nanoseconds. */
final class Times {
	static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(30);
	/** Effectively infinite, but small enough to add to a timestamp. */
	static final long FOREVER_NANOS = Long.MAX_VALUE / 2;

	private static final Duration FOREVER = Duration.ofNanos(FOREVER_NANOS);

	private Times() {}

	static long nanos(Duration d) {
		return d.compareTo(FOREVER) > 0 ? FOREVER_NANOS : d.toNanos();
	}

	static long positiveNanos(Duration d, String what) {
		if (d.isNegative() || d.isZero()) {
			throw new IllegalArgumentException("weir: " + what + " must be positive");
		}
		return nanos(d);
	}
}

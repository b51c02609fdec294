package io.github.weiragent;

import java.io.UncheckedIOException;

/** Counts records that were not acked. It is thread-safe. */
final class Failures {
	private long count;
	private WeirException first;

	synchronized void add(WeirException error, long records) {
		if (count == 0) {
			first = error;
		}
		count += records;
	}

	synchronized Failures copy() {
		Failures copy = new Failures();
		copy.add(first, count);
		return copy;
	}

	/** Throws if there are any, and forgets them. */
	synchronized void check(Address address) {
		long records = count;
		count = 0;
		if (records > 0) {
			throw new UncheckedIOException(
					"weir: " + records + " records were not acked by " + address + "; the first: " + first.text(),
					first);
		}
	}
}

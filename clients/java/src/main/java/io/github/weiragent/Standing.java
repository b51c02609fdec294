package io.github.weiragent;

/** How far a named producer has come. */
public final class Standing {
	private final long last;
	private final byte[] position;
	private final long refused;
	private final long lastRefused;

	Standing(long last, byte[] position, long refused, long lastRefused) {
		this.last = last;
		this.position = position;
		this.refused = refused;
		this.lastRefused = lastRefused;
	}

	/** Returns the number of its last stored record, or 0. */
	public long last() {
		return last;
	}

	/** Returns the latest position that was stored with a record, or no bytes. */
	public byte[] position() {
		return position.clone();
	}

	/** Returns how many records before the last are not stored. */
	public long refused() {
		return refused;
	}

	/** Returns the number of the latest record that {@link #refused} counts, or 0. */
	public long lastRefused() {
		return lastRefused;
	}
}

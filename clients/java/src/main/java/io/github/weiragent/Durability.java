package io.github.weiragent;

/** The guarantee that a record must have before it is acked. It is chosen per record. */
public enum Durability {
	/** Acked once the record is on stable storage. */
	DURABLE(0x01),
	/** Acked once written to the OS. Survives a daemon crash, but not a machine crash. */
	BUFFERED(0x03);

	private final int number;

	Durability(int number) {
		this.number = number;
	}

	/** Returns the wire value. */
	public int number() {
		return number;
	}
}

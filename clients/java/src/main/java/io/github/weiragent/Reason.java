package io.github.weiragent;

/** Nack reasons. Other values are possible and are reported unchanged. */
public enum Reason {
	/** The frame does not begin with WEIR. */
	BAD_MAGIC(0x01),
	/** The daemon does not support this wire version. */
	VERSION_MISMATCH(0x02),
	/** The header does not match its CRC. */
	BAD_HEADER_CRC(0x03),
	/** A payload, record or record count exceeds the daemon's limit. */
	PAYLOAD_TOO_LARGE(0x04),
	/** The payload does not match its CRC. */
	BAD_PAYLOAD_CRC(0x05),
	/** The daemon could not store the record. This is the only transient reason. */
	INTERNAL_ERROR(0x06),
	/** The record is empty. */
	EMPTY_PAYLOAD(0x07),
	/** The message type is unknown, for example to a daemon that predates batches. */
	UNKNOWN_MESSAGE(0x08),
	/** The flags byte is not zero. */
	RESERVED_FLAGS_SET(0x09),
	/** The body of a batch is malformed. */
	BAD_BATCH_FRAMING(0x0B);

	private final int number;

	Reason(int number) {
		this.number = number;
	}

	/** Returns the wire value. */
	public int number() {
		return number;
	}

	/** Returns the reason for a wire value, or null if it is unassigned. */
	public static Reason of(int number) {
		for (Reason r : values()) {
			if (r.number == number) {
				return r;
			}
		}
		return null;
	}

	/** Returns the reason's name (PayloadTooLarge), or its hex value (0x0A) if unassigned. */
	public static String nameOf(int number) {
		Reason r = of(number);
		return r == null ? String.format("0x%02X", number) : r.toString();
	}

	/** Returns the name that docs/spec/wire.md uses, like PayloadTooLarge. */
	@Override
	public String toString() {
		return Verdict.wireName(name());
	}
}

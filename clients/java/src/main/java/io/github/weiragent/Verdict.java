package io.github.weiragent;

import java.util.Locale;

/** The reason that decoding failed, named as in the conformance vectors. */
public enum Verdict {
	/** The frame is incomplete. */
	TRUNCATED_FRAME,
	/** Extra bytes follow the frame. */
	TRAILING_BYTES,
	/** The frame does not begin with WEIR. */
	BAD_MAGIC,
	/** The frame has a different protocol version. */
	VERSION_MISMATCH,
	/** The header does not match its CRC. */
	HEADER_CRC_MISMATCH,
	/** The type byte is unassigned. */
	UNKNOWN_MESSAGE_TYPE,
	/** The durability byte is unassigned. */
	UNKNOWN_DURABILITY,
	/** The flags byte is not zero. */
	RESERVED_FLAGS_SET,
	/** The declared length exceeds the limit. */
	PAYLOAD_TOO_LARGE,
	/** The payload does not match its CRC. */
	PAYLOAD_CRC_MISMATCH,
	/** The payload is shorter than its fixed part. */
	TRUNCATED,
	/** The payload has an unsupported layout version. */
	UNSUPPORTED_VERSION,
	/** The batch is empty. */
	EMPTY_BATCH,
	/** The batch has too many records. */
	TOO_MANY_RECORDS,
	/** The batch ends in the middle of a record. */
	TRUNCATED_RECORD,
	/** The batch contains an empty record. */
	EMPTY_RECORD,
	/** The batch contains an oversized record. */
	RECORD_TOO_LARGE,
	/** A length or count differs from the expected value. */
	LENGTH_MISMATCH,
	/** A padding bit in the bitmap is set. */
	PADDING_NOT_ZERO,
	/** The declared length of the segment name exceeds the limit. */
	SEGMENT_TOO_LONG,
	/** The name of a segment is not UTF-8. */
	SEGMENT_NOT_UTF8,
	/** The frame is valid but does not match the request. */
	UNEXPECTED_REPLY;

	/** Returns the name that the conformance vectors use, like BadMagic. */
	@Override
	public String toString() {
		return wireName(name());
	}

	/** Turns BAD_MAGIC into BadMagic. */
	static String wireName(String constant) {
		StringBuilder out = new StringBuilder();
		for (String word : constant.split("_", -1)) {
			out.append(word.charAt(0)).append(word.substring(1).toLowerCase(Locale.ROOT));
		}
		return out.toString();
	}
}

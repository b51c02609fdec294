package io.github.weiragent;

/**
 * The location of a stored record. It does not imply delivery, and the coordinates of one
 * producer's records are not contiguous.
 *
 * @param segment the opaque segment name, at most 255 bytes of UTF-8
 * @param index the record's 1-based position in the segment, an unsigned 64-bit number
 * @param id the SHA-256 of the location and payload, as 64 lower-case hex digits
 */
public record Coordinate(String segment, long index, String id) {
	/** Returns the idempotency key passed to the sink: {@code sha256:} followed by the id. */
	public String key() {
		return "sha256:" + id;
	}
}

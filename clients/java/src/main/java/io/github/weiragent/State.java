package io.github.weiragent;

/** Whether a record is stored. */
public enum State {
	/** The record is stored with the requested durability. */
	ACKED,
	/** The record is not stored, and resending will not help. */
	REFUSED,
	/** The record may or may not be stored: resend it and expect a possible duplicate. */
	UNKNOWN
}

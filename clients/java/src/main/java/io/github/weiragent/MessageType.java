package io.github.weiragent;

/** The message types of wire v1. */
enum MessageType {
	PUSH(0x01),
	ACK(0x02),
	NACK(0x03),
	HEALTH_CHECK(0x04),
	HEALTH_CHECK_RESPONSE(0x05),
	PUSH_TRACKED(0x06),
	ACK_TRACKED(0x07),
	PUSH_BATCH(0x08),
	ACK_BATCH(0x09),
	PUSH_NUMBERED(0xF0),
	PROGRESS(0xF1);

	private static final MessageType[] ALL = values();

	private final int number;

	MessageType(int number) {
		this.number = number;
	}

	/** Returns the wire value. */
	int number() {
		return number;
	}

	/** Returns the type for a wire value, or null if it is unassigned. */
	static MessageType of(int number) {
		for (MessageType type : ALL) {
			if (type.number == number) {
				return type;
			}
		}
		return null;
	}

	/** Returns the type of a successful reply, or null if this is not a request. */
	MessageType reply() {
		return switch (this) {
			case PUSH -> ACK;
			case HEALTH_CHECK -> HEALTH_CHECK_RESPONSE;
			case PUSH_TRACKED -> ACK_TRACKED;
			case PUSH_BATCH -> ACK_BATCH;
			case PUSH_NUMBERED -> PROGRESS;
			default -> null;
		};
	}

	/** Returns the maximum payload size for a reply of this type. */
	int maxReplyBytes() {
		return switch (this) {
			case NACK -> Codec.MAX_NACK_BYTES;
			case ACK_TRACKED -> Codec.MAX_COORDINATE_BYTES;
			case ACK_BATCH -> Codec.MAX_ACK_BATCH_BYTES;
			case PROGRESS -> Codec.STANDING_BYTES + Codec.MAX_POSITION_BYTES;
			default -> 0;
		};
	}
}

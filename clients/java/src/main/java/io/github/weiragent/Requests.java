package io.github.weiragent;

import java.util.List;

/** Validates records and builds request frames. */
final class Requests {
	/** Where a frame has its durability. */
	static final int DURABILITY_AT = 6;

	private Requests() {}

	/** Returns the frame of one record. */
	static byte[] push(MessageType type, byte[] payload, Durability durability) throws WeirException.Refused {
		check(payload);
		return Codec.encodeFrame(type, durability, payload);
	}

	/** Returns the frame of a batch. */
	static byte[] batch(List<byte[]> payloads, Durability durability) throws WeirException.Refused {
		if (payloads.isEmpty()) {
			throw new WeirException.Refused(Reason.BAD_BATCH_FRAMING, "the batch has no records");
		}
		if (payloads.size() > Codec.MAX_BATCH_RECORDS) {
			throw tooLarge("batch", payloads.size(), "records", Codec.MAX_BATCH_RECORDS);
		}
		long n = Codec.BATCH_PREFIX_BYTES;
		for (byte[] p : payloads) {
			check(p);
			n += Codec.BATCH_RECORD_OVERHEAD_BYTES + p.length;
		}
		if (n > Codec.MAX_PAYLOAD_BYTES) {
			throw tooLarge("batch", n, "bytes", Codec.MAX_PAYLOAD_BYTES);
		}
		return Codec.encodeBatchFrame(durability, payloads);
	}

	/** Lays out a Push, but fills in only the durability and the payload: most go into a numbered push. */
	static byte[] draft(byte[] payload, Durability durability) throws WeirException.Refused {
		check(payload);
		byte[] frame = new byte[Codec.OVERHEAD_BYTES + payload.length];
		frame[DURABILITY_AT] = (byte) durability.number();
		System.arraycopy(payload, 0, frame, Codec.HEADER_BYTES, payload.length);
		return frame;
	}

	private static void check(byte[] payload) throws WeirException.Refused {
		if (payload.length == 0) {
			throw new WeirException.Refused(Reason.EMPTY_PAYLOAD, "the record is empty");
		}
		if (payload.length > Codec.MAX_PAYLOAD_BYTES) {
			throw tooLarge("record", payload.length, "bytes", Codec.MAX_PAYLOAD_BYTES);
		}
	}

	private static WeirException.Refused tooLarge(String what, long n, String unit, int max) {
		return new WeirException.Refused(Reason.PAYLOAD_TOO_LARGE,
				what + " has " + n + " " + unit + ", limit is " + max);
	}
}

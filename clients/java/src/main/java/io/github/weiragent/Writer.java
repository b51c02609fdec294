package io.github.weiragent;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.SecureRandom;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * Numbers the records of a producer or a log queue, whose outcomes arrive in order. It does no I/O
 * with the daemon, and is not thread-safe. See docs/spec/wire.md, "Numbered pushes".
 */
final class Writer {
	// System.err may be redirected to the logger.
	static final PrintStream STDERR =
			new PrintStream(new FileOutputStream(FileDescriptor.err), true, StandardCharsets.UTF_8);

	static final byte[] NO_POSITION = new byte[0];

	private static final SecureRandom RANDOM = new SecureRandom();
	private static final int OLDEST = 1;
	private static final int RESENT = 2;
	private static final int CLAIM = 4;

	/** The number of the latest record with an outcome. */
	long settled;
	/** Records up to this number were sent without a reply. */
	long unanswered;

	private final byte[] token = new byte[16];
	private final Set<String> told = new HashSet<>();
	private byte[] name = new byte[0];
	private volatile int positionFlag; // of every frame; any sending thread reads it
	private boolean understood; // a daemon has sent a Progress

	Writer() {
		RANDOM.nextBytes(token);
	}

	boolean named() {
		return name.length > 0;
	}

	/** Returns the frame that claims a name. */
	byte[] question(byte[] claimed, int flag) {
		return Codec.encodeNumberedFrame(Durability.DURABLE, token, claimed, CLAIM | flag, 0, NO_POSITION, List.of());
	}

	/** Continues under a name after record last. */
	void resume(byte[] claimed, long last, int flag) {
		name = claimed;
		settled = last;
		positionFlag = flag;
	}

	/** Validates a record's position and returns a copy. */
	byte[] positionOf(byte[] position) {
		if (positionFlag == 0) {
			throw new IllegalStateException("weir: a position needs a name; call resumePosition first");
		}
		if (position.length > Codec.MAX_POSITION_BYTES) {
			throw new IllegalArgumentException("weir: the position has " + position.length + " bytes; the limit is 255");
		}
		return position.clone();
	}

	/** Encodes records that follow a number of others without an outcome. */
	byte[] frame(Durability durability, int ahead, byte[] position, List<ByteBuffer> records) {
		long first = settled + ahead + 1;
		int flags = positionFlag | (ahead == 0 ? OLDEST : 0) | (first <= unanswered ? RESENT : 0);
		return Codec.encodeNumberedFrame(durability, token, name, flags, first, position, records);
	}

	/** Throws unless reply acks the oldest count records. */
	void check(byte[] reply, int count) throws WeirException {
		Codec.Progress progress;
		try {
			progress = Codec.decodeProgress(reply);
		} catch (DecodeException e) {
			throw new WeirException.BadReply(e);
		}
		if (progress.number() != settled + count) {
			throw new WeirException.BadReply(Verdict.LENGTH_MISMATCH,
					"it is for record " + progress.number() + ", not " + (settled + count));
		}
		if (progress.status() == Codec.Progress.FENCED) {
			throw new WeirException.Fenced(true);
		}
		understood = true;
		if (progress.status() == Codec.Progress.MAYBE_TWICE) {
			tell("the daemon could not tell whether it had some records already, so they may be stored twice");
		}
	}

	/** Reports whether the error of a numbered push means that the daemon lacks them. */
	boolean fallsBack(WeirException error) {
		boolean unknown = error instanceof WeirException.Refused r && r.reason() == Reason.UNKNOWN_MESSAGE.number();
		boolean otherType = error instanceof WeirException.BadReply b && b.verdict() == Verdict.UNEXPECTED_REPLY;
		if (!unknown && (!otherType || understood)) {
			return false;
		}
		tell("the daemon does not support numbered pushes, so records that are sent again may be stored twice; "
				+ "upgrade weir");
		return true;
	}

	private void tell(String notice) {
		if (told.add(notice)) {
			STDERR.println("weir: " + notice);
		}
	}
}

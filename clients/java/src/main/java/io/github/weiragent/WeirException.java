package io.github.weiragent;

import java.io.IOException;

/** The base class of this package's errors. See {@link #state} for the records' outcome. */
public abstract sealed class WeirException extends IOException {
	private static final long serialVersionUID = 1;

	private WeirException(String text, Throwable cause) {
		super("weir: " + text, cause);
	}

	/** Returns the message without the package's prefix. */
	String text() {
		return getMessage().substring("weir: ".length());
	}

	/** Returns the state of the records in the failed call. It is never ACKED. */
	public State state() {
		return State.UNKNOWN;
	}

	/** Returns false if the record is certainly not stored, and never will be unless it is pushed again. */
	public boolean mayBeStored() {
		boolean unsent = this instanceof NotSent || this instanceof ConnectFailed || this instanceof Closed;
		return !unsent && state() != State.REFUSED;
	}

	/**
	 * The record or batch was permanently refused and is not stored. Do not resend it unchanged.
	 * Client-side validation uses the same reasons as the daemon.
	 */
	public static sealed class Refused extends WeirException {
		private static final long serialVersionUID = 1;
		private final int reason;

		Refused(Reason reason, String text) {
			super(String.format("refused, %s (0x%02X): %s", reason, reason.number(), text), null);
			this.reason = reason.number();
		}

		@Override
		public State state() {
			return State.REFUSED;
		}

		/** Returns the wire value of the {@link Reason}. */
		public int reason() {
			return reason;
		}

		/** Returns the name of the reason, like PayloadTooLarge. */
		public String reasonName() {
			return Reason.nameOf(reason);
		}
	}

	/** The daemon speaks a different protocol version. */
	public static final class VersionMismatch extends Refused {
		private static final long serialVersionUID = 1;
		private final int daemonVersion;

		VersionMismatch(int daemonVersion) {
			super(Reason.VERSION_MISMATCH, versions(daemonVersion));
			this.daemonVersion = daemonVersion;
		}

		/** Returns the daemon's version of the protocol. */
		public int daemonVersion() {
			return daemonVersion;
		}

		/** Returns this client's version of the protocol. */
		public int clientVersion() {
			return Codec.WIRE_VERSION;
		}
	}

	/**
	 * A temporary failure: retry after a delay. After an InternalError from the daemon, the record
	 * may still have been stored, and the connection stays open.
	 */
	public static sealed class Transient extends WeirException {
		private static final long serialVersionUID = 1;

		Transient(String text, Throwable cause) {
			super(text, cause);
		}
	}

	/** Connecting failed. Nothing was sent. */
	public static final class ConnectFailed extends Transient {
		private static final long serialVersionUID = 1;

		ConnectFailed(String text, Throwable cause) {
			super(text, cause);
		}
	}

	/** A producer's push ended before its record was sent. Pushing it again cannot store it twice. */
	public static final class NotSent extends Transient {
		private static final long serialVersionUID = 1;

		NotSent(String text, Throwable cause) {
			super(text, cause);
		}
	}

	/**
	 * The request was at least partly sent, but got no valid reply. The connection was dropped; the
	 * next call reconnects.
	 */
	public static sealed class UnknownOutcome extends WeirException {
		private static final long serialVersionUID = 1;

		UnknownOutcome(String text, Throwable cause) {
			super(text, cause);
		}
	}

	/** The reply timed out. */
	public static final class TimedOut extends UnknownOutcome {
		private static final long serialVersionUID = 1;

		TimedOut(String text) {
			super(text, null);
		}
	}

	/** The reply was malformed or unexpected. */
	public static final class BadReply extends UnknownOutcome {
		private static final long serialVersionUID = 1;
		private final Verdict verdict;

		BadReply(Verdict verdict, String text) {
			super("bad reply, " + verdict + ": " + text, null);
			this.verdict = verdict;
		}

		BadReply(DecodeException e) {
			this(e.verdict(), e.verdict() == Verdict.VERSION_MISMATCH
					? versions(e.version()) : "the connection was dropped");
		}

		/** Returns the decoder's verdict. */
		public Verdict verdict() {
			return verdict;
		}
	}

	/** The daemon sent a Nack with an unrecognized reason, so the outcome is unknown. */
	public static final class UnknownReason extends UnknownOutcome {
		private static final long serialVersionUID = 1;
		private final int reason;

		UnknownReason(int reason) {
			super("refused for an unknown reason, " + Reason.nameOf(reason), null);
			this.reason = reason;
		}

		/** Returns the raw reason byte. */
		public int reason() {
			return reason;
		}

		/** Returns the byte in hex, like 0x0A. */
		public String reasonName() {
			return Reason.nameOf(reason);
		}
	}

	/** Another producer has resumed under this one's name, so this one has stopped. */
	public static final class Fenced extends UnknownOutcome {
		private static final long serialVersionUID = 1;

		private final boolean wasAccepted;

		/** wasAccepted is false for the record of a send that fails. */
		Fenced(boolean wasAccepted) {
			super("another producer has resumed under this name", null);
			this.wasAccepted = wasAccepted;
		}

		@Override
		public boolean mayBeStored() {
			return wasAccepted;
		}
	}

	/** The client or producer is closed. The record was not sent. */
	public static final class Closed extends WeirException {
		private static final long serialVersionUID = 1;

		Closed(String text) {
			super(text, null);
		}
	}

	/** Converts a Nack to an exception. */
	static WeirException of(Codec.Nack nack) {
		Reason reason = Reason.of(nack.reason());
		if (reason == null) {
			return new UnknownReason(nack.reason());
		}
		return switch (reason) {
			case INTERNAL_ERROR -> new Transient(
					"the daemon is temporarily unable to store the record, InternalError (0x06)", null);
			case VERSION_MISMATCH -> new VersionMismatch(nack.version());
			default -> new Refused(reason, "reported by the daemon");
		};
	}

	/** Describes a version mismatch, naming both versions. */
	private static String versions(int daemon) {
		return "the daemon is on wire protocol v" + daemon + ", this client on v" + Codec.WIRE_VERSION
				+ ": upgrade the older one";
	}
}

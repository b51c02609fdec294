package io.github.weiragent;

import java.io.IOException;
import java.net.BindException;
import java.net.ConnectException;
import java.net.SocketException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.CancelledKeyException;
import java.nio.channels.ClosedChannelException;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.nio.channels.UnsupportedAddressTypeException;

/**
 * A non-blocking socket with its read and write buffers. Only {@link #abort} may be called from
 * another thread.
 */
final class Connection {
	static final int OUT_BYTES = 64 << 10;

	private static final int IN_BYTES = 16 << 10; // fits many replies, and always at least one
	private static final int MAX_PATH_BYTES = System.getProperty("os.name").startsWith("Mac") ? 103 : 107;
	private static final boolean WINDOWS = System.getProperty("os.name").startsWith("Windows");

	private final Selector selector;
	private final SocketChannel channel;
	private final SelectionKey key;
	private final Tls tls; // null on a Unix socket
	private final ByteBuffer out = ByteBuffer.allocateDirect(OUT_BYTES); // in write mode
	private final ByteBuffer in = ByteBuffer.allocate(IN_BYTES).limit(0); // in read mode

	/**
	 * Connects to address. Only weir+tls://HOST:PORT blocks; a Unix socket fails immediately if the
	 * daemon's listen backlog is full.
	 */
	Connection(Address address, Selector selector) throws WeirException {
		this.selector = selector;
		SocketChannel made = null;
		try {
			if (address.remote()) {
				made = SocketChannel.open();
				tls = Tls.connect(made, address.endpoint(), address.sslContext());
			} else if (WINDOWS) {
				throw new IOException("on Windows, the client cannot check which user listens on a Unix socket; "
						+ "use an address of the form weir+tls://HOST:PORT");
			} else {
				made = SocketChannel.open(StandardProtocolFamily.UNIX);
				made.configureBlocking(false);
				if (!made.connect(UnixDomainSocketAddress.of(address.socket()))) {
					throw new IOException("the daemon's listen backlog is full");
				}
				Listener.check(made, address.socket());
				tls = null;
			}
			channel = made;
			key = made.register(selector, SelectionKey.OP_READ);
		} catch (IOException | UnsupportedOperationException | UnsupportedAddressTypeException e) {
			discard(made);
			throw new WeirException.ConnectFailed("connect to " + address + ": " + describe(e), e);
		}
	}

	/** Reports whether connecting to address failed as it does while the daemon restarts. */
	static boolean restarting(Address address, WeirException.ConnectFailed e) {
		Throwable cause = e.getCause();
		if (address.remote()) {
			return cause instanceof ConnectException;
		}
		// Java has no class for a missing socket, and throws BindException for a lack of permission.
		return cause instanceof SocketException && !(cause instanceof BindException)
				&& address.toString().length() <= MAX_PATH_BYTES;
	}

	/** Buffers as much of frame as fits and returns the number of bytes buffered. */
	int put(byte[] frame, int from) {
		int n = Math.min(out.remaining(), frame.length - from);
		out.put(frame, from, n);
		return n;
	}

	/** Reports whether there is unwritten output. */
	boolean pending() {
		return out.position() > 0 || (tls != null && tls.pending());
	}

	/** Writes buffered output without blocking and returns the number of bytes written. */
	int flush() throws IOException {
		out.flip();
		try {
			return tls != null ? tls.write(out) : channel.write(out);
		} finally {
			out.compact();
		}
	}

	/** Reads once without blocking; returns false at EOF. Consume all complete replies first. */
	boolean read() throws IOException {
		in.compact();
		try {
			return (tls != null ? tls.read(in) : channel.read(in)) >= 0;
		} finally {
			in.flip();
		}
	}

	/** Reports whether there is input that {@link #reply} has not consumed. */
	boolean hasInput() {
		return in.hasRemaining();
	}

	/**
	 * Returns the payload of the reply to a frame of type {@code sent}, or null if the reply is
	 * incomplete. A Nack is thrown as the matching exception. Any exception except {@link
	 * WeirException.Transient} leaves the connection unusable.
	 */
	byte[] reply(MessageType sent) throws WeirException {
		int at = in.position();
		int have = in.remaining();
		if (have < Codec.HEADER_BYTES) {
			return null;
		}
		try {
			Codec.Header h = Codec.decodeReplyHeader(in.array(), at, have, sent);
			if (have < h.frameBytes()) {
				return null;
			}
			byte[] payload = Codec.decodePayload(in.array(), at, have, h);
			in.position(at + h.frameBytes());
			if (h.type() == MessageType.NACK) {
				throw WeirException.of(Codec.decodeNack(payload));
			}
			return payload;
		} catch (DecodeException e) {
			throw new WeirException.BadReply(e);
		}
	}

	/** Waits until the socket is ready for ops, the selector is woken, or the timeout expires. */
	void await(int ops, long nanos) throws IOException {
		try {
			key.interestOps(ops);
		} catch (CancelledKeyException e) {
			throw new ClosedChannelException();
		}
		select(selector, tls != null && tls.buffered() ? 0 : nanos);
	}

	/** Waits for a registered event, a wakeup, or the timeout. */
	static void select(Selector selector, long nanos) throws IOException {
		if (nanos <= 0) {
			selector.selectNow(k -> {});
		} else {
			selector.select(k -> {}, Math.max(1, nanos / 1_000_000 + 1));
		}
	}

	/** Makes the owning thread's current and future calls fail. */
	void abort() {
		discard(channel);
		selector.wakeup();
	}

	/** Closes the connection. */
	void close() {
		discard(channel);
		try {
			selector.selectNow(k -> {}); // a registered socket stays open until the next select
		} catch (IOException e) {
			// The connection is already closed, so the error does not affect the caller.
			return;
		}
	}

	private static void discard(SocketChannel channel) {
		if (channel == null) {
			return;
		}
		try {
			channel.close();
		} catch (IOException e) {
			// A failed close does not affect any record's outcome.
			return;
		}
	}

	/** Returns a short description of e. */
	static String describe(Exception e) {
		if (e instanceof ClosedChannelException) {
			return "closed by another thread";
		}
		return e.getMessage() == null ? e.getClass().getSimpleName() : e.getMessage();
	}
}

package io.github.weiragent;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLEngineResult.Status;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.TrustManagerFactory;

/** TLS over a non-blocking socket (docs/spec/wire.md, "Over the network"). Not thread-safe. */
final class Tls {
	private static final int CONNECT_MILLIS = 10_000;
	private static final char[] NO_PASSWORD = {};

	private final SocketChannel channel;
	private final SSLEngine engine;
	private final ByteBuffer netIn; // in write mode
	private final ByteBuffer netOut; // in read mode
	private final ByteBuffer plain; // in read mode
	private boolean ended;

	Tls(SocketChannel channel, SSLEngine engine) {
		this.channel = channel;
		this.engine = engine;
		int record = engine.getSession().getPacketBufferSize();
		netIn = ByteBuffer.allocate(record);
		netOut = ByteBuffer.allocate(record).limit(0);
		plain = ByteBuffer.allocate(engine.getSession().getApplicationBufferSize()).limit(0);
	}

	/** Connects the channel to HOST:PORT and authenticates, with the environment variables if given is null. */
	static Tls connect(SocketChannel channel, String address, SSLContext given) throws IOException {
		int colon = address.lastIndexOf(':');
		if (colon < 1) {
			throw new IOException("the address is not weir+tls://HOST:PORT");
		}
		String host = address.substring(0, colon).replaceAll("^\\[|\\]$", "");
		int port = Integer.parseInt(address.substring(colon + 1));
		SSLEngine engine;
		try {
			engine = (given != null ? given : context("WEIR_TLS_")).createSSLEngine(host, port);
		} catch (GeneralSecurityException | IllegalArgumentException e) {
			throw new IOException("WEIR_TLS_CA, WEIR_TLS_CERT, WEIR_TLS_KEY: " + e.getMessage(), e);
		}
		engine.setUseClientMode(true);
		SSLParameters parameters = engine.getSSLParameters();
		parameters.setProtocols(new String[] {"TLSv1.3"});
		parameters.setEndpointIdentificationAlgorithm("HTTPS");
		engine.setSSLParameters(parameters);
		channel.socket().connect(new InetSocketAddress(host, port), CONNECT_MILLIS);
		channel.socket().setTcpNoDelay(true);
		channel.configureBlocking(false);
		Tls tls = new Tls(channel, engine);
		tls.checkHealth();
		return tls;
	}

	/**
	 * Sends a health check. The daemon verifies the client certificate after the client's handshake
	 * completes, so only a reply proves that it was accepted.
	 */
	private void checkHealth() throws IOException {
		ByteBuffer probe = ByteBuffer.wrap(Codec.encodeFrame(MessageType.HEALTH_CHECK, Durability.DURABLE,
				new byte[0]));
		ByteBuffer answer = ByteBuffer.allocate(probe.remaining());
		long deadline = System.nanoTime() + CONNECT_MILLIS * 1_000_000L;
		try (Selector selector = Selector.open()) {
			SelectionKey key = channel.register(selector, SelectionKey.OP_READ);
			while (answer.hasRemaining()) {
				int moved = write(probe);
				int got = read(answer);
				if (got < 0) {
					throw new IOException("the daemon closed the connection");
				}
				long left = (deadline - System.nanoTime()) / 1_000_000;
				if (left <= 0) {
					throw new IOException("connection timed out");
				}
				if (moved + got == 0 && !wraps()) {
					key.interestOps(pending() ? SelectionKey.OP_READ | SelectionKey.OP_WRITE : SelectionKey.OP_READ);
					selector.select(k -> {}, left);
				}
			}
		}
	}

	private boolean wraps() {
		return !pending() && engine.getHandshakeStatus() == HandshakeStatus.NEED_WRAP;
	}

	/** Reports whether there is unwritten encrypted output. */
	boolean pending() {
		return netOut.hasRemaining();
	}

	/** Reports whether there is decrypted input, which a selector cannot see. */
	boolean buffered() {
		return plain.hasRemaining();
	}

	/** Writes without blocking and returns the number of bytes consumed from src. */
	int write(ByteBuffer src) throws IOException {
		int taken = 0;
		for (;;) {
			channel.write(netOut);
			tasks();
			HandshakeStatus status = engine.getHandshakeStatus();
			boolean handshaking = status != HandshakeStatus.NOT_HANDSHAKING && status != HandshakeStatus.FINISHED;
			if (pending() || (handshaking ? status != HandshakeStatus.NEED_WRAP : !src.hasRemaining())) {
				return taken;
			}
			netOut.clear();
			try {
				taken += engine.wrap(src, netOut).bytesConsumed();
			} finally {
				netOut.flip();
			}
			if (!pending()) {
				return taken; // the engine is closed
			}
		}
	}

	/** Reads into dst without blocking. Returns the number of bytes read, or -1 at EOF. */
	int read(ByteBuffer dst) throws IOException {
		int got = 0;
		for (;;) {
			while (plain.hasRemaining() && dst.hasRemaining()) {
				dst.put(plain.get());
				got++;
			}
			// Decrypt ahead even if dst is full, so that buffered sees a record left in netIn.
			if (plain.hasRemaining() || !unwrap()) {
				return got == 0 && ended ? -1 : got;
			}
		}
	}

	/** Decrypts one TLS record. Returns false if none is complete or the engine must write. */
	private boolean unwrap() throws IOException {
		while (!ended) {
			tasks();
			if (engine.getHandshakeStatus() == HandshakeStatus.NEED_WRAP) {
				return false;
			}
			netIn.flip();
			plain.clear();
			Status status;
			try {
				status = engine.unwrap(netIn, plain).getStatus();
			} catch (SSLException e) {
				throw new IOException("TLS: " + e.getMessage(), e);
			} finally {
				netIn.compact();
				plain.flip();
			}
			if (status == Status.CLOSED) {
				ended = true;
			} else if (status == Status.OK) {
				if (plain.hasRemaining()) {
					return true;
				}
			} else {
				int n = channel.read(netIn);
				ended = n < 0;
				if (n == 0) {
					return false;
				}
			}
		}
		return false;
	}

	private void tasks() {
		for (Runnable task = engine.getDelegatedTask(); task != null; task = engine.getDelegatedTask()) {
			task.run();
		}
	}

	/** Reads the files in the variables whose names are prefix followed by CA, CERT and KEY. */
	static SSLContext context(String prefix) throws GeneralSecurityException, IOException {
		KeyStore own = KeyStore.getInstance("PKCS12");
		own.load(null, null);
		own.setKeyEntry("weir", key(file(prefix + "KEY")), NO_PASSWORD, certificates(file(prefix + "CERT")));
		KeyManagerFactory keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
		keys.init(own, NO_PASSWORD);
		KeyStore authorities = null; // null selects the JVM's trust store
		String ca = System.getenv(prefix + "CA");
		if (ca != null && !ca.isEmpty()) {
			authorities = KeyStore.getInstance("PKCS12");
			authorities.load(null, null);
			for (Certificate c : certificates(file(prefix + "CA"))) {
				authorities.setCertificateEntry("ca" + authorities.size(), c);
			}
		}
		TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
		trust.init(authorities);
		SSLContext context = SSLContext.getInstance("TLSv1.3");
		context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
		return context;
	}

	private static byte[] file(String variable) throws IOException {
		String name = System.getenv(variable);
		if (name == null || name.isEmpty()) {
			throw new IOException(variable + " is not set");
		}
		return Files.readAllBytes(Path.of(name));
	}

	private static Certificate[] certificates(byte[] pem) throws GeneralSecurityException {
		return CertificateFactory.getInstance("X.509").generateCertificates(new ByteArrayInputStream(pem))
				.toArray(Certificate[]::new);
	}

	private static PrivateKey key(byte[] pem) throws GeneralSecurityException {
		String text = new String(pem, StandardCharsets.US_ASCII)
				.replaceAll("(?s).*-----BEGIN PRIVATE KEY-----|-----END.*", "");
		PKCS8EncodedKeySpec spec = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(text));
		for (String kind : new String[] {"EC", "RSA", "EdDSA"}) {
			try {
				return KeyFactory.getInstance(kind).generatePrivate(spec);
			} catch (InvalidKeySpecException e) {
				// The key is for another algorithm, so try the next.
			}
		}
		throw new InvalidKeySpecException("the key is not in PKCS #8 form (BEGIN PRIVATE KEY)");
	}
}

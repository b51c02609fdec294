package io.github.weiragent;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.file.Path;
import java.security.KeyStore;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(600)
class TlsTest {
	/** Returns a context that presents and trusts one self-signed certificate. */
	private static SSLContext context(Path file) throws Exception {
		String keytool = Path.of(System.getProperty("java.home"), "bin", "keytool").toString();
		String password = "secret";
		assertEquals(0, new ProcessBuilder(keytool, "-genkeypair", "-keyalg", "EC", "-dname", "CN=test",
				"-keystore", file.toString(), "-storepass", password).start().waitFor());
		KeyStore store = KeyStore.getInstance(file.toFile(), password.toCharArray());
		KeyManagerFactory keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
		keys.init(store, password.toCharArray());
		TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
		trust.init(store);
		SSLContext context = SSLContext.getInstance("TLSv1.3");
		context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
		return context;
	}

	private static Tls wrap(SocketChannel channel, SSLContext context, boolean client) throws Exception {
		channel.configureBlocking(false);
		SSLEngine engine = context.createSSLEngine();
		engine.setUseClientMode(client);
		engine.beginHandshake();
		return new Tls(channel, engine);
	}

	@Test
	void inputAfterAFullBufferIsReportedAsBuffered(@TempDir Path dir) throws Exception {
		SSLContext context = context(dir.resolve("keys"));
		var address = UnixDomainSocketAddress.of(dir.resolve("s"));
		try (var listener = ServerSocketChannel.open(StandardProtocolFamily.UNIX).bind(address);
				SocketChannel dialed = SocketChannel.open(address);
				SocketChannel accepted = listener.accept()) {
			Tls client = wrap(dialed, context, true);
			Tls server = wrap(accepted, context, false);
			for (int i = 0; i < 20; i++) { // more than enough for the handshake
				Tls side = i % 2 == 0 ? client : server;
				side.write(ByteBuffer.allocate(0));
				side.read(ByteBuffer.allocate(1));
			}
			// Two TLS records arrive in one socket read, and the first exactly fills the buffer.
			server.write(ByteBuffer.allocate(20));
			server.write(ByteBuffer.allocate(20));
			assertEquals(20, client.read(ByteBuffer.allocate(20)));
			assertTrue(client.buffered(), "the second record is invisible to both buffered and the selector");
			assertEquals(20, client.read(ByteBuffer.allocate(20)));
		}
	}
}

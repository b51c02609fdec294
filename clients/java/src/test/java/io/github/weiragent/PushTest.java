package io.github.weiragent;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Producer.push and addresses. The conformance scenarios "push/" check the outcomes. */
final class PushTest {
	private static final byte[] RECORD = {1};

	@Test
	void anInterruptEndsThePushAndStaysSet(@TempDir Path directory) {
		try (Producer producer = new Producer(new Producer.Options().path(directory.resolve("none")))) {
			Thread.currentThread().interrupt();
			var error = assertThrows(WeirException.NotSent.class, () -> producer.push(RECORD, Duration.ofHours(1)));
			assertTrue(Thread.interrupted());
			assertFalse(error.mayBeStored());
		}
	}

	@Test
	void theTimeoutHoldsWhileAHandshakeHangs() throws Exception {
		Producer producer;
		try (ServerSocket silent = new ServerSocket(0, 1, InetAddress.getByName("localhost"))) {
			String address = "weir+tls://localhost:" + silent.getLocalPort();
			producer = new Producer(new Producer.Options().address(address).sslContext(SSLContext.getDefault()));
			assertThrows(WeirException.NotSent.class, () -> producer.push(RECORD, Duration.ofMillis(100)));
		}
		assertTrue(producer.close(Duration.ZERO));
	}

	@Test
	void aRemoteAddressIsTheSameAsTextPathAndVariable() {
		String text = "weir+tls://[::1]:7100";
		Address want = new Address(null, "[::1]:7100", null);
		assertEquals(want, Address.parse(text, null, Map.of()));
		assertEquals(want, Address.of(Path.of(text), null, Map.of()));
		assertEquals(want, Address.of(null, null, Map.of("WEIR_SOCKET", text)));
		assertEquals(text, want.toString());
	}
}

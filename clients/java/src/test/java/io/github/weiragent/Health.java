package io.github.weiragent;

import java.time.Duration;
import javax.net.ssl.SSLContext;

/** Sends a health check and a record to the daemon at WEIR_SOCKET, for clients/tls.sh. */
final class Health {
	private Health() {}

	public static void main(String[] args) throws Exception {
		SSLContext context = System.getenv("TLS_CA") == null ? null : Tls.context("TLS_");
		String address = System.getenv("WEIR_SOCKET");
		Duration timeout = Duration.ofMinutes(1);
		try (Client client = context == null ? new Client() : Client.forAddress(address, timeout, context)) {
			client.health();
		}
		try (Producer producer = new Producer(new Producer.Options().address(address).sslContext(context))) {
			producer.resume("health", 0);
			producer.push(new byte[1 << 20]);
		}
	}
}

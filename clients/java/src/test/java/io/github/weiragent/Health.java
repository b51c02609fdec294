package io.github.weiragent;

/** Sends a health check to the daemon at WEIR_SOCKET. */
final class Health {
	private Health() {}

	public static void main(String[] args) throws WeirException {
		try (Client client = new Client()) {
			client.health();
		}
	}
}

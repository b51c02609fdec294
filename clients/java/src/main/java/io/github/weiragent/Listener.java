package io.github.weiragent;

import java.io.IOException;
import java.nio.channels.SocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFileAttributes;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.UserPrincipal;
import java.util.Set;
import jdk.net.ExtendedSocketOptions;

/** Verifies the user that listens on a socket. See docs/spec/wire.md, "Who listens". */
final class Listener {
	private static final Path ROOT = Path.of("/");

	private Listener() {}

	/** Fails unless the peer process belongs to a trusted user. */
	static void check(SocketChannel channel, Path path) throws IOException {
		UserPrincipal user = channel.getOption(ExtendedSocketOptions.SO_PEERCRED).user();
		if (user.equals(named("0")) || user.equals(self()) || ownsDirectory(path, user)) {
			return;
		}
		String expected = System.getenv("WEIR_DAEMON_UID");
		if (expected != null && !expected.isEmpty() && user.equals(named(expected))) {
			return;
		}
		throw new IOException("user " + user.getName()
				+ " listens there and is not trusted; if that user is expected, set WEIR_DAEMON_UID to its id");
	}

	private static UserPrincipal self() throws IOException {
		Path process = Path.of("/proc/self");
		return Files.exists(process) ? Files.getOwner(process) : named(System.getProperty("user.name"));
	}

	/** Looks a user up by name or id. */
	private static UserPrincipal named(String user) throws IOException {
		return ROOT.getFileSystem().getUserPrincipalLookupService().lookupPrincipalByName(user);
	}

	/**
	 * Reports whether the user owns the socket's directory and only root can write to its
	 * ancestors.
	 */
	private static boolean ownsDirectory(Path path, UserPrincipal user) throws IOException {
		UserPrincipal expected = user;
		for (Path dir = path.toAbsolutePath().getParent().toRealPath(); dir != null; dir = dir.getParent()) {
			PosixFileAttributes is = Files.readAttributes(dir, PosixFileAttributes.class);
			Set<PosixFilePermission> may = is.permissions();
			if (!is.owner().equals(expected) || may.contains(PosixFilePermission.GROUP_WRITE)
					|| may.contains(PosixFilePermission.OTHERS_WRITE)) {
				return false;
			}
			expected = named("0");
		}
		return true;
	}
}

/* weir_tls.c - see weir_tls.h. It needs OpenSSL 1.1.1 or later. */
#if !defined(_GNU_SOURCE)
#define _GNU_SOURCE
#endif
#include "weir_tls.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

/* ---- A socket BIO that, unlike OpenSSL's, never raises SIGPIPE ---- */

static int bio_write(BIO *b, const char *data, int n) {
	BIO_clear_retry_flags(b);
	ssize_t k = send((int)(intptr_t)BIO_get_data(b), data, (size_t)n, MSG_NOSIGNAL);
	if (k < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		BIO_set_retry_write(b);
	return (int)k;
}

static int bio_read(BIO *b, char *data, int n) {
	BIO_clear_retry_flags(b);
	ssize_t k = recv((int)(intptr_t)BIO_get_data(b), data, (size_t)n, 0);
	if (k < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		BIO_set_retry_read(b);
	return (int)k;
}

static long bio_ctrl(BIO *b, int what, long n, void *p) {
	(void)b, (void)n, (void)p;
	return what == BIO_CTRL_FLUSH;
}

static BIO *bio_of(int fd) {
	static BIO_METHOD *method; /* created once and never freed; a race leaks a copy */
	if (method == NULL) {
		BIO_METHOD *m = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "weir");
		if (m == NULL)
			return NULL;
		BIO_meth_set_write(m, bio_write);
		BIO_meth_set_read(m, bio_read);
		BIO_meth_set_ctrl(m, bio_ctrl);
		method = m;
	}
	BIO *b = BIO_new(method);
	if (b != NULL) {
		BIO_set_data(b, (void *)(intptr_t)fd);
		BIO_set_init(b, 1);
	}
	return b;
}

/* ---- Connecting ---- */

/* format_error writes the last OpenSSL error, or else errno, to why. It returns NULL. */
static void *format_error(char *why, size_t len, const char *what) {
	int sys = errno;
	unsigned long e = ERR_peek_last_error();
	const char *text = e != 0 ? ERR_reason_error_string(e) : NULL;
	snprintf(why, len, "%s: %s", what, text != NULL ? text : sys != 0 ? strerror(sys) : "the connection was closed");
	return NULL;
}

static int dial(const char *host, const char *port, int timeout_ms) {
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *all = NULL;
	if (getaddrinfo(host, port, &hints, &all) != 0) {
		errno = EADDRNOTAVAIL;
		return -1;
	}
	int fd = -1, sys = 0, one = 1;
	struct timeval limit = {.tv_sec = timeout_ms / 1000, .tv_usec = timeout_ms % 1000 * 1000};
	for (struct addrinfo *a = all; a != NULL && fd < 0; a = a->ai_next) {
		fd = socket(a->ai_family, a->ai_socktype, a->ai_protocol);
		if (fd < 0)
			continue;
		fcntl(fd, F_SETFD, FD_CLOEXEC);
		setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
		setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
		setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
		if (connect(fd, a->ai_addr, a->ai_addrlen) != 0) {
			sys = errno;
			close(fd);
			fd = -1;
		}
	}
	freeaddrinfo(all);
	errno = sys;
	return fd;
}

static SSL *from_environment(void) {
	const char *ca = getenv("WEIR_TLS_CA"), *cert = getenv("WEIR_TLS_CERT"), *key = getenv("WEIR_TLS_KEY");
	SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
	SSL *tls = NULL;
	if (ctx == NULL)
		return NULL;
	if (SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION) == 1 &&
		(ca != NULL && *ca != 0 ? SSL_CTX_load_verify_locations(ctx, ca, NULL)
								: SSL_CTX_set_default_verify_paths(ctx)) == 1 &&
		SSL_CTX_use_certificate_chain_file(ctx, cert != NULL ? cert : "") == 1 &&
		SSL_CTX_use_PrivateKey_file(ctx, key != NULL ? key : "", SSL_FILETYPE_PEM) == 1)
		tls = SSL_new(ctx);
	SSL_CTX_free(ctx); /* tls holds a reference */
	return tls;
}

static SSL *prepare(SSL_CTX *given, const char *host, int fd) {
	SSL *tls = given != NULL ? SSL_new(given) : from_environment();
	if (tls == NULL)
		return NULL;
	/* OpenSSL's default is not to verify, with which anybody could ack records. */
	SSL_set_verify(tls, SSL_VERIFY_PEER, SSL_get_verify_callback(tls));
	SSL_set_mode(tls, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	BIO *b = bio_of(fd);
	if (b != NULL)
		SSL_set_bio(tls, b, b);
	if (b == NULL || SSL_set_tlsext_host_name(tls, host) != 1 || SSL_set1_host(tls, host) != 1) {
		SSL_free(tls);
		return NULL;
	}
	return tls;
}

/* check_health sends a health check. The daemon verifies the client certificate after the client's
 * handshake completes, so only a reply proves that it was accepted. */
static int check_health(SSL *tls) {
	uint8_t frame[WEIR_FRAME_OVERHEAD] = {0};
	weir_encode_header(frame, WEIR_T_HEALTH, WEIR_DURABLE, 0);
	if (SSL_write(tls, frame, sizeof frame) != (int)sizeof frame)
		return 0;
	for (size_t got = 0; got < sizeof frame;) {
		int k = SSL_read(tls, frame + got, (int)(sizeof frame - got));
		if (k <= 0)
			return 0;
		got += (size_t)k;
	}
	return 1;
}

void *weir_tls_dial(const char *address, SSL_CTX *given, int timeout_ms, int *fd, char *why, size_t why_len) {
	char host[256];
	const char *at = address + strlen(WEIR_TLS_SCHEME), *colon = strrchr(at, ':');
	size_t n = colon == NULL ? 0 : (size_t)(colon - at);
	if (n > 2 && at[0] == '[' && at[n - 1] == ']') {
		at++;
		n -= 2;
	}
	if (n == 0 || n >= sizeof host) {
		snprintf(why, why_len, "is not " WEIR_TLS_SCHEME "HOST:PORT");
		return NULL;
	}
	memcpy(host, at, n);
	host[n] = 0;
	ERR_clear_error();
	*fd = dial(host, colon + 1, timeout_ms);
	if (*fd < 0) {
		int sys = errno;
		format_error(why, why_len, "connect");
		errno = sys;
		return NULL;
	}
	errno = 0;
	SSL *tls = prepare(given, host, *fd);
	if (tls == NULL)
		format_error(why, why_len, given != NULL ? "weir_set_ssl_ctx" : "WEIR_TLS_CA, WEIR_TLS_CERT, WEIR_TLS_KEY");
	else if (SSL_connect(tls) != 1)
		format_error(why, why_len, "TLS");
	else if (!check_health(tls))
		format_error(why, why_len, "the daemon did not accept the connection");
	else if (fcntl(*fd, F_SETFL, O_NONBLOCK) == 0)
		return tls;
	SSL_free(tls);
	close(*fd);
	*fd = -1;
	return NULL;
}

/* ---- I/O ---- */

static ssize_t result(SSL *tls, int k) {
	if (k > 0)
		return k;
	int sys = errno;
	switch (SSL_get_error(tls, k)) {
	case SSL_ERROR_WANT_READ:
	case SSL_ERROR_WANT_WRITE:
		errno = EAGAIN;
		return -1;
	case SSL_ERROR_ZERO_RETURN:
		return 0;
	case SSL_ERROR_SYSCALL:
		errno = sys != 0 ? sys : ECONNRESET;
		return -1;
	}
	errno = EPROTO;
	return -1;
}

ssize_t weir_tls_send(void *tls, const void *b, size_t n) {
	ERR_clear_error();
	errno = 0;
	return result(tls, SSL_write(tls, b, n > 1 << 30 ? 1 << 30 : (int)n));
}

ssize_t weir_tls_recv(void *tls, void *b, size_t n) {
	ERR_clear_error();
	errno = 0;
	return result(tls, SSL_read(tls, b, n > 1 << 30 ? 1 << 30 : (int)n));
}

int weir_tls_buffered(void *tls) { return SSL_pending(tls) > 0; }

void weir_tls_free(void *tls) { SSL_free(tls); }

/* weir.c implements weir.h. Sections: checksums, codec, connection, client, producer. */
#if !defined(_GNU_SOURCE)
#define _GNU_SOURCE
#endif
#include "weir.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#ifdef WEIR_USE_ZLIB
#include <zlib.h>
#endif
#ifdef WEIR_USE_OPENSSL
#include "weir_tls.h"
#endif

#define DEFAULT_TIMEOUT_MS 30000
#define RETRY_MS 20
#define FIRST_BACKOFF_MS 50
#define DEFAULT_MAX_BACKOFF_MS 5000
#define COORDINATE_FIXED 43u
#define BATCH_PREFIX 3u
#define DEFAULT_SOCKET "weir-data/weir.sock"

static uint32_t get32(const uint8_t *p) {
	return (uint32_t)p[0] | (uint32_t)p[1] << 8 | (uint32_t)p[2] << 16 | (uint32_t)p[3] << 24;
}

static uint64_t get64(const uint8_t *p) { return (uint64_t)get32(p) | (uint64_t)get32(p + 4) << 32; }

static void put32(uint8_t *p, uint32_t v) {
	for (int i = 0; i < 4; i++)
		p[i] = (uint8_t)(v >> (8 * i));
}

static void put64(uint8_t *p, uint64_t v) {
	for (int i = 0; i < 8; i++)
		p[i] = (uint8_t)(v >> (8 * i));
}

/* ---- Checksums ---- */

#ifdef WEIR_USE_ZLIB
uint32_t weir_crc32(uint32_t crc, const void *data, size_t len) {
	return (uint32_t)crc32_z(crc, data, len);
}
#else
/* Nibble-wise table for the reflected polynomial 0x04c11db7: 64 bytes, and no initialization. */
static const uint32_t crc_nibbles[16] = {
	0x00000000, 0x1db71064, 0x3b6e20c8, 0x26d930ac, 0x76dc4190, 0x6b6b51f4, 0x4db26158, 0x5005713c,
	0xedb88320, 0xf00f9344, 0xd6d6a3e8, 0xcb61b38c, 0x9b64c2b0, 0x86d3d2d4, 0xa00ae278, 0xbdbdf21c,
};

uint32_t weir_crc32(uint32_t crc, const void *data, size_t len) {
	const uint8_t *p = data;
	crc = ~crc;
	while (len-- > 0) {
		crc ^= *p++;
		crc = crc >> 4 ^ crc_nibbles[crc & 15];
		crc = crc >> 4 ^ crc_nibbles[crc & 15];
	}
	return ~crc;
}
#endif

/* SHA-256 (FIPS 180-4), for record ids. */
typedef struct {
	uint32_t state[8];
	uint64_t total;
	uint8_t block[64];
} sha256;

static const uint32_t sha_k[64] = {
	0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
	0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
	0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
	0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
	0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
	0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
	0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
	0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
};

static uint32_t ror(uint32_t v, int n) { return v >> n | v << (32 - n); }

static void sha_block(sha256 *h, const uint8_t *p) {
	uint32_t w[64], s[8];
	for (int i = 0; i < 16; i++)
		w[i] = (uint32_t)p[4 * i] << 24 | (uint32_t)p[4 * i + 1] << 16 | (uint32_t)p[4 * i + 2] << 8 | p[4 * i + 3];
	for (int i = 16; i < 64; i++)
		w[i] = (ror(w[i - 2], 17) ^ ror(w[i - 2], 19) ^ w[i - 2] >> 10) + w[i - 7] +
			(ror(w[i - 15], 7) ^ ror(w[i - 15], 18) ^ w[i - 15] >> 3) + w[i - 16];
	memcpy(s, h->state, sizeof s);
	for (int i = 0; i < 64; i++) {
		uint32_t t1 =
			s[7] + (ror(s[4], 6) ^ ror(s[4], 11) ^ ror(s[4], 25)) + ((s[4] & s[5]) ^ (~s[4] & s[6])) + sha_k[i] + w[i];
		uint32_t t2 = (ror(s[0], 2) ^ ror(s[0], 13) ^ ror(s[0], 22)) + ((s[0] & s[1]) ^ (s[0] & s[2]) ^ (s[1] & s[2]));
		memmove(s + 1, s, 7 * sizeof *s);
		s[4] += t1;
		s[0] = t1 + t2;
	}
	for (int i = 0; i < 8; i++)
		h->state[i] += s[i];
}

static void sha_add(sha256 *h, const void *data, size_t len) {
	const uint8_t *p = data;
	size_t have = (size_t)(h->total % 64);
	h->total += len;
	while (len > 0) {
		size_t n = 64 - have < len ? 64 - have : len;
		memcpy(h->block + have, p, n);
		p += n, len -= n, have += n;
		if (have == 64) {
			sha_block(h, h->block);
			have = 0;
		}
	}
}

static void sha_add64(sha256 *h, uint64_t v) {
	uint8_t b[8];
	put64(b, v);
	sha_add(h, b, sizeof b);
}

void weir_record_id(
	const char *segment, size_t segment_len, uint64_t index, const void *payload, size_t len, uint8_t out[32]) {
	sha256 h = {
		{0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19}, 0, {0}};
	sha_add64(&h, segment_len);
	sha_add(&h, segment, segment_len);
	sha_add64(&h, index);
	sha_add64(&h, len);
	sha_add(&h, payload, len);
	uint64_t bits = h.total * 8;
	uint8_t pad[72] = {0x80};
	size_t zeros = (size_t)((119 - h.total % 64) % 64);
	for (int i = 0; i < 8; i++)
		pad[1 + zeros + (size_t)i] = (uint8_t)(bits >> (56 - 8 * i));
	sha_add(&h, pad, 1 + zeros + 8);
	for (int i = 0; i < 32; i++)
		out[i] = (uint8_t)(h.state[i / 4] >> (24 - 8 * (i % 4)));
}

/* ---- The codec ---- */

const char *weir_reason_name(uint8_t reason) {
	switch (reason) {
	case WEIR_REASON_BAD_MAGIC: return "BadMagic";
	case WEIR_REASON_VERSION_MISMATCH: return "VersionMismatch";
	case WEIR_REASON_BAD_HEADER_CRC: return "BadHeaderCrc";
	case WEIR_REASON_PAYLOAD_TOO_LARGE: return "PayloadTooLarge";
	case WEIR_REASON_BAD_PAYLOAD_CRC: return "BadPayloadCrc";
	case WEIR_REASON_INTERNAL_ERROR: return "InternalError";
	case WEIR_REASON_EMPTY_PAYLOAD: return "EmptyPayload";
	case WEIR_REASON_UNKNOWN_MESSAGE: return "UnknownMessage";
	case WEIR_REASON_RESERVED_FLAGS_SET: return "ReservedFlagsSet";
	case WEIR_REASON_BAD_BATCH_FRAMING: return "BadBatchFraming";
	}
	return "Unassigned";
}

const char *weir_verdict_name(weir_verdict v) {
	static const char *const names[] = {
		"ok", "TruncatedFrame", "TrailingBytes", "BadMagic", "VersionMismatch", "HeaderCrcMismatch",
		"UnknownMessageType", "UnknownDurability", "ReservedFlagsSet", "PayloadTooLarge", "EmptyPayload",
		"PayloadCrcMismatch", "Truncated", "UnsupportedVersion", "EmptyBatch", "TooManyRecords",
		"TruncatedRecord", "EmptyRecord", "RecordTooLarge", "LengthMismatch", "PaddingNotZero",
		"SegmentTooLong", "SegmentNotUtf8",
	};
	return (size_t)v < sizeof names / sizeof *names ? names[v] : "?";
}

void weir_encode_header(uint8_t out[WEIR_HEADER_LEN], weir_type type, weir_durability d, uint32_t payload_len) {
	memcpy(out, "WEIR", 4);
	out[4] = WEIR_WIRE_VERSION;
	out[5] = (uint8_t)type;
	out[6] = (uint8_t)d;
	out[7] = 0;
	put32(out + 8, payload_len);
	put32(out + 12, weir_crc32(0, out, 12));
}

weir_verdict weir_decode_header(const uint8_t in[WEIR_HEADER_LEN], weir_header *out) {
	if (memcmp(in, "WEIR", 4) != 0)
		return WEIR_V_BAD_MAGIC;
	out->version = in[4];
	if (in[4] != WEIR_WIRE_VERSION)
		return WEIR_V_VERSION_MISMATCH;
	if (get32(in + 12) != weir_crc32(0, in, 12))
		return WEIR_V_HEADER_CRC_MISMATCH;
	if (in[5] < WEIR_T_PUSH || in[5] > WEIR_T_ACK_BATCH)
		return WEIR_V_UNKNOWN_MESSAGE_TYPE;
	if (in[6] < 0x01 || in[6] > 0x03)
		return WEIR_V_UNKNOWN_DURABILITY;
	if (in[7] != 0)
		return WEIR_V_RESERVED_FLAGS_SET;
	out->type = (weir_type)in[5];
	out->durability = in[6] == WEIR_BUFFERED ? WEIR_BUFFERED : WEIR_DURABLE; /* 0x02 is retired and reads as durable */
	out->payload_len = get32(in + 8);
	return out->payload_len > WEIR_MAX_PAYLOAD ? WEIR_V_PAYLOAD_TOO_LARGE : WEIR_V_OK;
}

weir_verdict weir_decode_frame(const uint8_t *in, size_t len, weir_header *out, const uint8_t **payload) {
	if (len < WEIR_HEADER_LEN)
		return WEIR_V_TRUNCATED_FRAME;
	weir_verdict v = weir_decode_header(in, out);
	if (v != WEIR_V_OK)
		return v;
	size_t want = WEIR_FRAME_OVERHEAD + (size_t)out->payload_len;
	if (len != want)
		return len < want ? WEIR_V_TRUNCATED_FRAME : WEIR_V_TRAILING_BYTES;
	*payload = in + WEIR_HEADER_LEN;
	return get32(in + want - 4) == weir_crc32(0, *payload, out->payload_len) ? WEIR_V_OK : WEIR_V_PAYLOAD_CRC_MISMATCH;
}

weir_verdict weir_next_record(const uint8_t *body, size_t len, size_t *at, uint32_t *left, weir_slice *record) {
	if (*at == 0) {
		if (len < BATCH_PREFIX)
			return WEIR_V_TRUNCATED;
		if (body[0] != 1)
			return WEIR_V_UNSUPPORTED_VERSION;
		*left = (uint32_t)body[1] | (uint32_t)body[2] << 8;
		if (*left == 0)
			return WEIR_V_EMPTY_BATCH;
		if (*left > WEIR_MAX_BATCH_RECORDS)
			return WEIR_V_TOO_MANY_RECORDS;
		*at = BATCH_PREFIX;
	}
	if (*left == 0)
		return WEIR_V_LENGTH_MISMATCH; /* trailing bytes after the last record */
	if (len - *at < 4)
		return WEIR_V_TRUNCATED_RECORD;
	uint32_t n = get32(body + *at);
	if (n == 0)
		return WEIR_V_EMPTY_RECORD;
	if (n > WEIR_MAX_PAYLOAD)
		return WEIR_V_RECORD_TOO_LARGE;
	if (len - *at - 4 < n)
		return WEIR_V_TRUNCATED_RECORD;
	record->data = body + *at + 4;
	record->len = n;
	*at += 4 + (size_t)n;
	--*left;
	return *left > 0 && *at == len ? WEIR_V_TRUNCATED_RECORD : WEIR_V_OK;
}

weir_verdict weir_decode_ack_batch(const uint8_t *in, size_t len, size_t sent, const uint8_t **bits) {
	if (len < BATCH_PREFIX)
		return WEIR_V_TRUNCATED;
	if (in[0] != 1)
		return WEIR_V_UNSUPPORTED_VERSION;
	size_t n = (size_t)in[1] | (size_t)in[2] << 8;
	if (n == 0)
		return WEIR_V_EMPTY_BATCH;
	if (n != sent || len != BATCH_PREFIX + (n + 7) / 8)
		return WEIR_V_LENGTH_MISMATCH;
	if (n % 8 != 0 && in[len - 1] >> (n % 8) != 0)
		return WEIR_V_PADDING_NOT_ZERO;
	*bits = in + BATCH_PREFIX;
	return WEIR_V_OK;
}

weir_verdict weir_decode_nack(const uint8_t *in, size_t len, uint8_t *reason, uint8_t *version) {
	if (len < 1)
		return WEIR_V_TRUNCATED;
	*reason = in[0];
	*version = 0;
	if (len != (in[0] == WEIR_REASON_VERSION_MISMATCH ? 2u : 1u))
		return WEIR_V_LENGTH_MISMATCH;
	if (len == 2)
		*version = in[1];
	return WEIR_V_OK;
}

/* utf8 reports whether p is well-formed UTF-8: no overlong forms, surrogates or code points above
 * U+10FFFF. */
static int utf8(const uint8_t *p, size_t len) {
	for (size_t i = 0; i < len;) {
		uint8_t c = p[i];
		size_t n = c < 0x80          ? 1
			: c >= 0xc2 && c <= 0xdf ? 2
			: c >= 0xe0 && c <= 0xef ? 3
			: c >= 0xf0 && c <= 0xf4 ? 4
									 : 0;
		if (n == 0 || len - i < n)
			return 0;
		for (size_t k = 1; k < n; k++)
			if ((p[i + k] & 0xc0) != 0x80)
				return 0;
		if (n > 2) {
			uint8_t d = p[i + 1];
			if ((c == 0xe0 && d < 0xa0) || (c == 0xed && d > 0x9f) || (c == 0xf0 && d < 0x90) ||
				(c == 0xf4 && d > 0x8f))
				return 0;
		}
		i += n;
	}
	return 1;
}

weir_verdict weir_decode_coordinate(const uint8_t *in, size_t len, weir_coordinate *out) {
	if (len < COORDINATE_FIXED)
		return WEIR_V_TRUNCATED;
	if (in[0] != 1)
		return WEIR_V_UNSUPPORTED_VERSION;
	size_t n = (size_t)in[41] | (size_t)in[42] << 8;
	if (n > WEIR_MAX_SEGMENT)
		return WEIR_V_SEGMENT_TOO_LONG;
	if (len != COORDINATE_FIXED + n)
		return WEIR_V_LENGTH_MISMATCH;
	if (!utf8(in + COORDINATE_FIXED, n))
		return WEIR_V_SEGMENT_NOT_UTF8;
	out->index = get64(in + 1);
	memcpy(out->id, in + 9, 32);
	memcpy(out->segment, in + COORDINATE_FIXED, n);
	out->segment[n] = 0;
	out->segment_len = n;
	return WEIR_V_OK;
}

/* ---- One connection ---- */

static int64_t now_ms(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

__attribute__((format(printf, 4, 5))) static weir_status fail(
	weir_client *c, weir_status s, int sys, const char *format, ...) {
	va_list args;
	c->error = (weir_error){.status = s, .sys_errno = sys};
	va_start(args, format);
	vsnprintf(c->error.text, sizeof c->error.text, format, args);
	va_end(args);
	return s;
}

/* Socket I/O, through TLS if the connection uses it. buffered reports whether there is decrypted
 * input, which poll cannot see. */
#ifdef WEIR_USE_OPENSSL
static ssize_t net_send(weir_client *c, const void *b, size_t n) {
	return c->tls != NULL ? weir_tls_send(c->tls, b, n) : send(c->fd, b, n, MSG_NOSIGNAL);
}

static ssize_t net_recv(weir_client *c, void *b, size_t n) {
	return c->tls != NULL ? weir_tls_recv(c->tls, b, n) : recv(c->fd, b, n, 0);
}

/* net_sendv coalesces small buffers, because each TLS write produces a TLS record. */
static ssize_t net_sendv(weir_client *c, struct iovec *v, int n) {
	uint8_t joined[8 << 10];
	size_t len = 0;
	struct msghdr m = {.msg_iov = v, .msg_iovlen = (size_t)n};
	if (c->tls == NULL)
		return sendmsg(c->fd, &m, MSG_NOSIGNAL);
	while (n > 1 && v->iov_len == 0)
		v++, n--;
	if (n == 1 || v->iov_len >= sizeof joined)
		return weir_tls_send(c->tls, v->iov_base, v->iov_len);
	for (; n > 0 && len + v->iov_len <= sizeof joined; v++, n--) {
		memcpy(joined + len, v->iov_base, v->iov_len);
		len += v->iov_len;
	}
	return weir_tls_send(c->tls, joined, len);
}

static int buffered(weir_client *c) { return c->tls != NULL && weir_tls_buffered(c->tls); }
#else
static ssize_t net_send(weir_client *c, const void *b, size_t n) { return send(c->fd, b, n, MSG_NOSIGNAL); }

static ssize_t net_recv(weir_client *c, void *b, size_t n) { return recv(c->fd, b, n, 0); }

static ssize_t net_sendv(weir_client *c, struct iovec *v, int n) {
	struct msghdr m = {.msg_iov = v, .msg_iovlen = (size_t)n};
	return sendmsg(c->fd, &m, MSG_NOSIGNAL);
}

static int buffered(weir_client *c) { return c->tls != NULL; }
#endif

static void drop(weir_client *c) {
#ifdef WEIR_USE_OPENSSL
	if (c->tls != NULL)
		weir_tls_free(c->tls);
	c->tls = NULL;
#endif
	if (c->fd >= 0)
		close(c->fd);
	c->fd = -1;
}

/* fail_connection drops an unusable connection and records the error. */
static weir_status fail_connection(weir_client *c, const char *what, int sys) {
	drop(c);
	if (sys != 0)
		return fail(c, WEIR_UNKNOWN, sys, "%s: %s", what, strerror(sys));
	return fail(c, WEIR_UNKNOWN, 0, "%s", what);
}

/* wait_ready waits until the socket is readable (POLLIN) or writable (POLLOUT). */
static weir_status wait_ready(weir_client *c, short events, int64_t deadline) {
	for (;;) {
		int64_t left = deadline - now_ms();
		if (left <= 0)
			return fail_connection(c, "timeout", ETIMEDOUT);
		struct pollfd p = {.fd = c->fd, .events = events};
		int n = poll(&p, 1, (int)left);
		if (n > 0)
			return WEIR_OK;
		if (n < 0 && errno != EINTR)
			return fail_connection(c, "poll", errno);
	}
}

/* peer_uid gets the user id of the listening process. */
static int peer_uid(int fd, uid_t *uid) {
#ifdef __linux__
	struct {
		pid_t pid;
		uid_t uid;
		gid_t gid;
	} cred; /* struct ucred, which needs _GNU_SOURCE */
	socklen_t n = sizeof cred;
	if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &cred, &n) != 0)
		return -1;
	*uid = cred.uid;
	return 0;
#else
	gid_t gid;
	return getpeereid(fd, uid, &gid);
#endif
}

/* owns_directory reports whether uid owns the socket's directory and only root can write to its
 * ancestors. */
static int owns_directory(const char *path, uid_t uid) {
	char dir[PATH_MAX], real[PATH_MAX];
	struct stat st;
	const char *slash = strrchr(path, '/');
	size_t n = slash == NULL ? 0 : (size_t)(slash - path);
	if (n >= sizeof dir)
		return 0;
	memcpy(dir, path, n);
	dir[n] = 0;
	if (realpath(n > 0 ? dir : slash == NULL ? "." : "/", real) == NULL)
		return 0;
	for (uid_t owner = uid;; owner = 0) {
		if (stat(*real == 0 ? "/" : real, &st) != 0 || st.st_uid != owner || (st.st_mode & (S_IWGRP | S_IWOTH)) != 0)
			return 0;
		if (*real == 0 || strcmp(real, "/") == 0)
			return 1;
		*strrchr(real, '/') = 0;
	}
}

/* check_listener rejects an untrusted listener. See docs/wire.md, "Who listens". */
static weir_status check_listener(weir_client *c) {
	uid_t uid;
	char text[24];
	if (peer_uid(c->fd, &uid) != 0)
		return fail_connection(c, "peer credentials", errno);
	snprintf(text, sizeof text, "%lu", (unsigned long)uid);
	const char *expected = getenv("WEIR_DAEMON_UID");
	if (uid == 0 || uid == geteuid() || (expected != NULL && strcmp(expected, text) == 0) ||
		owns_directory(c->path, uid))
		return WEIR_OK;
	drop(c);
	return fail(c, WEIR_UNKNOWN, 0,
		"user id %s listens at %s and is not trusted; if that user is expected, set WEIR_DAEMON_UID=%s", text, c->path,
		text);
}

static weir_status connect_tls(weir_client *c, int timeout_ms) {
#ifdef WEIR_USE_OPENSSL
	char why[100];
	c->tls = weir_tls_dial(c->path, timeout_ms, &c->fd, why, sizeof why);
	int sys = errno == ECONNREFUSED ? errno : 0;
	return c->tls != NULL ? WEIR_OK : fail(c, WEIR_UNKNOWN, sys, "%.50s: %s", c->path, why);
#else
	(void)timeout_ms;
	return fail(c, WEIR_INVALID, 0, "%s: this client was built without TLS (WEIR_USE_OPENSSL)", c->path);
#endif
}

static weir_status open_connection(weir_client *c, int timeout_ms) {
	if (strncmp(c->path, "weir+tls://", 11) == 0)
		return connect_tls(c, timeout_ms);
	struct sockaddr_un a = {.sun_family = AF_UNIX};
	memcpy(a.sun_path, c->path, strlen(c->path) + 1);
	c->fd = socket(AF_UNIX, SOCK_STREAM, 0);
	if (c->fd < 0)
		return fail_connection(c, "socket", errno);
	fcntl(c->fd, F_SETFD, FD_CLOEXEC);
	fcntl(c->fd, F_SETFL, O_NONBLOCK);
	if (connect(c->fd, (struct sockaddr *)&a, sizeof a) != 0) /* never blocks on a Unix socket */
		return fail_connection(c, c->path, errno);
	return check_listener(c);
}

static void sleep_ms(int64_t ms) {
	struct timespec t = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
	nanosleep(&t, NULL);
}

/* is_idle reports whether the connection is open and has no input, which would be mistaken for a
 * reply. */
static int is_idle(weir_client *c) {
	uint8_t b;
	return net_recv(c, &b, 1) < 0 && (errno == EAGAIN || errno == EWOULDBLOCK);
}

/* connect_to ensures an idle connection that this process opened: processes that share one take
 * each other's replies. weir_client has no room for a process id, so it is kept as the socket's
 * owner, which raises no SIGIO without O_ASYNC. While the daemon restarts, connect_to keeps trying
 * until the deadline. */
static weir_status connect_to(weir_client *c, int64_t deadline) {
	if (c->fd >= 0 && fcntl(c->fd, F_GETOWN) == getpid() && is_idle(c))
		return WEIR_OK;
	drop(c); /* sends nothing, so another process's connection stays usable */
	for (;; sleep_ms(RETRY_MS)) {
		int64_t left = deadline - now_ms();
		weir_status s = open_connection(c, left > RETRY_MS ? (int)left : RETRY_MS);
		if (s == WEIR_OK)
			return fcntl(c->fd, F_SETOWN, getpid()) == -1 ? fail_connection(c, "socket owner", errno) : WEIR_OK;
		int sys = c->error.sys_errno;
		if ((sys != ENOENT && sys != ECONNREFUSED && sys != EAGAIN) || deadline - now_ms() <= RETRY_MS)
			return s;
	}
}

static weir_status write_all(weir_client *c, struct iovec *v, int n, int64_t deadline) {
	while (n > 0) {
		ssize_t wrote = net_sendv(c, v, n);
		if (wrote < 0) {
			if (errno == EINTR)
				continue;
			if (errno == EPIPE || errno == ECONNRESET)
				return WEIR_OK; /* the daemon hung up, but its reply may still be readable */
			if (errno != EAGAIN && errno != EWOULDBLOCK)
				return fail_connection(c, "write", errno);
			weir_status s = wait_ready(c, POLLOUT, deadline);
			if (s != WEIR_OK)
				return s;
			continue;
		}
		size_t rest = (size_t)wrote;
		for (; n > 0 && rest >= v->iov_len; v++, n--)
			rest -= v->iov_len;
		if (n > 0) {
			v->iov_base = (uint8_t *)v->iov_base + rest;
			v->iov_len -= rest;
		}
	}
	return WEIR_OK;
}

static weir_status read_all(weir_client *c, uint8_t *b, size_t n, int64_t deadline) {
	while (n > 0) {
		ssize_t got = net_recv(c, b, n);
		if (got == 0)
			return fail_connection(c, "the daemon closed the connection", 0);
		if (got < 0) {
			if (errno == EINTR)
				continue;
			if (errno != EAGAIN && errno != EWOULDBLOCK)
				return fail_connection(c, "read", errno);
			weir_status s = wait_ready(c, POLLIN, deadline);
			if (s != WEIR_OK)
				return s;
			continue;
		}
		b += got;
		n -= (size_t)got;
	}
	return WEIR_OK;
}

/* reply_cap returns the maximum payload size for a reply of type got, or -1 if got is not a valid
 * reply to asked. */
static int reply_cap(weir_type asked, weir_type got) {
	if (got == WEIR_T_NACK)
		return 2;
	if ((int)got != (int)asked + 1)
		return -1;
	return got == WEIR_T_ACK_TRACKED ? (int)WEIR_MAX_REPLY
		: got == WEIR_T_ACK_BATCH    ? (int)(BATCH_PREFIX + WEIR_MAX_BATCH_RECORDS / 8)
									 : 0;
}

/* check_reply validates a reply header before the payload is read. */
static weir_status check_reply(weir_client *c, const uint8_t *head, weir_type asked, weir_header *h) {
	weir_verdict v = weir_decode_header(head, h);
	if (v == WEIR_V_VERSION_MISMATCH) {
		drop(c);
		return fail(c, WEIR_UNKNOWN, 0, "the reply is in wire version %d; this client speaks %d", h->version,
			WEIR_WIRE_VERSION);
	}
	if (v != WEIR_V_OK) {
		drop(c);
		return fail(c, WEIR_UNKNOWN, 0, "malformed reply: %s", weir_verdict_name(v));
	}
	int cap = reply_cap(asked, h->type);
	if (cap < 0 || h->payload_len > (uint32_t)cap) {
		drop(c);
		return fail(c, WEIR_UNKNOWN, 0, "a reply of type %d and %u bytes does not match a request of type %d",
			(int)h->type, h->payload_len, (int)asked);
	}
	return WEIR_OK;
}

/* handle_nack converts a Nack to a status. Every reason except InternalError closes the
 * connection. */
static weir_status handle_nack(weir_client *c, const uint8_t *payload, size_t len) {
	uint8_t reason, version;
	if (weir_decode_nack(payload, len, &reason, &version) != WEIR_V_OK)
		return fail_connection(c, "malformed Nack", 0);
	weir_status s = WEIR_REFUSED;
	if (reason == WEIR_REASON_INTERNAL_ERROR) {
		s = WEIR_TRANSIENT;
		fail(c, s, 0, "the daemon is temporarily unable to store the record");
	} else if (reason == WEIR_REASON_VERSION_MISMATCH) {
		fail(c, s, 0,
			"the daemon is on wire version %d; this client is built for version %d: upgrade the daemon or downgrade "
			"the client",
			version, WEIR_WIRE_VERSION);
	} else {
		fail(c, s, 0, "refused: %s (0x%02x)", weir_reason_name(reason), reason);
	}
	c->error.reason = reason;
	c->error.daemon_version = version;
	if (s == WEIR_REFUSED)
		drop(c);
	return s;
}

/* read_reply reads the payload of the reply to a frame of the given type into body. */
static weir_status read_reply(
	weir_client *c, weir_type type, uint8_t body[WEIR_MAX_REPLY + 4], size_t *len, int64_t deadline) {
	uint8_t head[WEIR_HEADER_LEN];
	weir_header h;
	weir_status s;
	if ((s = read_all(c, head, sizeof head, deadline)) != WEIR_OK)
		return s;
	if ((s = check_reply(c, head, type, &h)) != WEIR_OK)
		return s;
	if ((s = read_all(c, body, (size_t)h.payload_len + 4, deadline)) != WEIR_OK)
		return s;
	if (get32(body + h.payload_len) != weir_crc32(0, body, h.payload_len))
		return fail_connection(c, "reply checksum mismatch", 0);
	*len = h.payload_len;
	return h.type == WEIR_T_NACK ? handle_nack(c, body, h.payload_len) : WEIR_OK;
}

/* round_trip sends the frame in parts and reads the reply's payload into body. */
static weir_status round_trip(
	weir_client *c, weir_type type, struct iovec *parts, int n, uint8_t body[WEIR_MAX_REPLY + 4], size_t *len) {
	int64_t deadline = now_ms() + c->timeout_ms;
	weir_status s = connect_to(c, deadline);
	if (s == WEIR_OK)
		s = write_all(c, parts, n, deadline);
	return s == WEIR_OK ? read_reply(c, type, body, len, deadline) : s;
}

/* ---- The client ---- */

weir_status weir_init(weir_client *c, const char *path, int timeout_ms) {
	memset(c, 0, sizeof *c);
	c->fd = -1;
	c->timeout_ms = timeout_ms > 0 ? timeout_ms : DEFAULT_TIMEOUT_MS;
	if (path == NULL)
		path = getenv("WEIR_SOCKET");
	if (path == NULL || *path == 0)
		path = DEFAULT_SOCKET;
	if (strlen(path) >= sizeof c->path)
		return fail(c, WEIR_INVALID, ENAMETOOLONG, "the socket path has %zu bytes, limit is %zu", strlen(path),
			sizeof c->path - 1);
	memcpy(c->path, path, strlen(path) + 1);
	return WEIR_OK;
}

void weir_close(weir_client *c) { drop(c); }

static weir_status check_record(weir_client *c, const void *payload, size_t len) {
	if (payload == NULL || len == 0)
		return fail(c, WEIR_INVALID, 0, "the record is empty");
	if (len > WEIR_MAX_PAYLOAD)
		return fail(c, WEIR_INVALID, 0, "record has %zu bytes, limit is %u", len, WEIR_MAX_PAYLOAD);
	return WEIR_OK;
}

static weir_status push(
	weir_client *c, weir_type type, weir_durability d, const void *payload, size_t len, uint8_t *body, size_t *n) {
	uint8_t head[WEIR_HEADER_LEN], tail[4];
	weir_status s = check_record(c, payload, len);
	if (s != WEIR_OK)
		return s;
	weir_encode_header(head, type, d, (uint32_t)len);
	put32(tail, weir_crc32(0, payload, len));
	struct iovec parts[] = {{head, sizeof head}, {(void *)(uintptr_t)payload, len}, {tail, sizeof tail}};
	return round_trip(c, type, parts, 3, body, n);
}

weir_status weir_push(weir_client *c, weir_durability d, const void *payload, size_t len) {
	uint8_t body[WEIR_MAX_REPLY + 4];
	size_t n;
	return push(c, WEIR_T_PUSH, d, payload, len, body, &n);
}

weir_status weir_push_tracked(
	weir_client *c, weir_durability d, const void *payload, size_t len, weir_coordinate *out) {
	uint8_t body[WEIR_MAX_REPLY + 4], id[32];
	size_t n;
	weir_status s = push(c, WEIR_T_PUSH_TRACKED, d, payload, len, body, &n);
	if (s != WEIR_OK)
		return s;
	weir_verdict v = weir_decode_coordinate(body, n, out);
	if (v != WEIR_V_OK) {
		drop(c);
		return fail(c, WEIR_UNKNOWN, 0, "malformed coordinate: %s", weir_verdict_name(v));
	}
	weir_record_id(out->segment, out->segment_len, out->index, payload, len, id);
	if (memcmp(id, out->id, sizeof id) != 0)
		return fail_connection(c, "the record id does not match the payload", 0);
	return WEIR_OK;
}

/* send_batch writes a batch frame using small vectored writes, to avoid copying and allocation. */
static weir_status send_batch(
	weir_client *c, weir_durability d, const weir_slice *records, size_t n, size_t size, int64_t deadline) {
	enum { RUN = 64 };
	uint8_t head[WEIR_HEADER_LEN + BATCH_PREFIX], lengths[RUN][4], tail[4];
	struct iovec parts[2 * RUN];
	weir_encode_header(head, WEIR_T_PUSH_BATCH, d, (uint32_t)size);
	head[WEIR_HEADER_LEN] = 1;
	head[WEIR_HEADER_LEN + 1] = (uint8_t)n;
	head[WEIR_HEADER_LEN + 2] = (uint8_t)(n >> 8);
	uint32_t crc = weir_crc32(0, head + WEIR_HEADER_LEN, BATCH_PREFIX);
	parts[0] = (struct iovec){head, sizeof head};
	weir_status s = write_all(c, parts, 1, deadline);
	for (size_t i = 0; s == WEIR_OK && i < n; i += RUN) {
		int k = 0;
		for (size_t j = i; j < n && j < i + RUN; j++) {
			put32(lengths[j - i], (uint32_t)records[j].len);
			crc = weir_crc32(crc, lengths[j - i], 4);
			crc = weir_crc32(crc, records[j].data, records[j].len);
			parts[k++] = (struct iovec){lengths[j - i], 4};
			parts[k++] = (struct iovec){(void *)(uintptr_t)records[j].data, records[j].len};
		}
		s = write_all(c, parts, k, deadline);
	}
	if (s != WEIR_OK)
		return s;
	put32(tail, crc);
	parts[0] = (struct iovec){tail, sizeof tail};
	return write_all(c, parts, 1, deadline);
}

weir_status weir_push_batch(weir_client *c, weir_durability d, const weir_slice *records, size_t n, uint8_t *acked) {
	if (n == 0 || n > WEIR_MAX_BATCH_RECORDS)
		return fail(c, WEIR_INVALID, 0, "batch has %zu records, must have 1 to %u", n, WEIR_MAX_BATCH_RECORDS);
	size_t size = BATCH_PREFIX;
	for (size_t i = 0; i < n; i++) {
		weir_status s = check_record(c, records[i].data, records[i].len);
		if (s != WEIR_OK)
			return s;
		size += 4 + records[i].len;
		if (size > WEIR_MAX_PAYLOAD)
			return fail(c, WEIR_INVALID, 0, "the batch is larger than %u bytes", WEIR_MAX_PAYLOAD);
	}
	int64_t deadline = now_ms() + c->timeout_ms;
	weir_status s = connect_to(c, deadline);
	if (s == WEIR_OK)
		s = send_batch(c, d, records, n, size, deadline);
	uint8_t body[WEIR_MAX_REPLY + 4];
	size_t len;
	if (s == WEIR_OK)
		s = read_reply(c, WEIR_T_PUSH_BATCH, body, &len, deadline);
	if (s != WEIR_OK)
		return s;
	const uint8_t *bits;
	weir_verdict v = weir_decode_ack_batch(body, len, n, &bits);
	if (v != WEIR_V_OK) {
		drop(c);
		return fail(c, WEIR_UNKNOWN, 0, "malformed batch reply: %s", weir_verdict_name(v));
	}
	for (size_t i = 0; i < n; i++)
		acked[i] = bits[i / 8] >> (i % 8) & 1;
	return WEIR_OK;
}

weir_status weir_health(weir_client *c) {
	uint8_t head[WEIR_FRAME_OVERHEAD] = {0}, body[WEIR_MAX_REPLY + 4];
	size_t n;
	weir_encode_header(head, WEIR_T_HEALTH, WEIR_DURABLE, 0);
	struct iovec parts[] = {{head, sizeof head}};
	return round_trip(c, WEIR_T_HEALTH, parts, 1, body, &n);
}

/* ---- The producer ----
 *
 * out holds the frames of the records in flight, oldest first, until their outcome. Between two
 * calls all of them are written. */

/* claim records that this process uses the producer. The process id is the upper half of random,
 * where checking it for each record is cheaper than asking the socket. The lower half is the state
 * of the jitter. */
static void claim(weir_producer *p) {
	uint64_t pid = (uint32_t)getpid();
	uint64_t seed = ((uint64_t)now_ms() ^ (uint64_t)(uintptr_t)p ^ pid << 16) * 0x9e3779b97f4a7c15u;
	p->random = pid << 32 | seed >> 32 | 1;
}

weir_status weir_producer_init(weir_producer *p, const weir_producer_options *o) {
	memset(p, 0, sizeof *p);
	weir_status s = weir_init(&p->client, o->path, o->timeout_ms);
	if (s != WEIR_OK)
		return s;
	if (o->window == 0 || o->tags == NULL || o->outcome == NULL || o->buffer == NULL ||
		o->buffer_len <= WEIR_FRAME_OVERHEAD)
		return fail(&p->client, WEIR_INVALID, 0, "a producer needs a callback, a window of tags and a buffer");
	p->durability = o->durability == WEIR_BUFFERED ? WEIR_BUFFERED : WEIR_DURABLE;
	p->outcome = o->outcome;
	p->context = o->context;
	p->tags = o->tags;
	p->window = o->window;
	p->out = o->buffer;
	p->out_cap = o->buffer_len;
	p->max_backoff_ms = o->max_backoff_ms > 0 ? o->max_backoff_ms : DEFAULT_MAX_BACKOFF_MS;
	claim(p);
	return WEIR_OK;
}

/* settle reports the outcome of the oldest record in flight. */
static void settle(weir_producer *p, weir_status s) {
	void *tag = p->tags[p->first];
	p->first = (p->first + 1) % p->window;
	p->inflight--;
	p->outcome(p->context, tag, s, s == WEIR_OK ? NULL : &p->client.error);
}

/* fail_in_flight drops the connection and reports every record in flight as unknown. */
static weir_status fail_in_flight(weir_producer *p) {
	drop(&p->client);
	p->out_len = p->in_len = 0;
	p->client.error.status = WEIR_UNKNOWN;
	while (p->inflight > 0)
		settle(p, WEIR_UNKNOWN);
	return WEIR_UNKNOWN;
}

/* check_process gives up the connection and the records that a forked child inherited. It returns
 * WEIR_UNKNOWN if there were such records. */
static weir_status check_process(weir_producer *p) {
	if (p->random >> 32 == (uint32_t)getpid())
		return WEIR_OK;
	claim(p);
	p->backoff_ms = 0;
	if (p->inflight == 0) {
		drop(&p->client);
		p->in_len = 0;
		return WEIR_OK;
	}
	fail(&p->client, WEIR_UNKNOWN, 0, "the record was sent before a fork; its reply goes to the parent");
	return fail_in_flight(p);
}

/* pause_before_connect sleeps for an exponential backoff with jitter. */
static void pause_before_connect(weir_producer *p) {
	if (p->backoff_ms == 0) {
		p->backoff_ms = FIRST_BACKOFF_MS;
		return; /* the first attempt is immediate */
	}
	uint32_t r = (uint32_t)p->random;
	r ^= r << 13;
	r ^= r >> 17;
	r ^= r << 5;
	p->random = p->random >> 32 << 32 | r;
	int64_t ms = p->backoff_ms / 2 + (int64_t)(r % (uint32_t)(p->backoff_ms / 2 + 1));
	sleep_ms(ms);
	p->backoff_ms = p->backoff_ms * 2 > p->max_backoff_ms ? p->max_backoff_ms : p->backoff_ms * 2;
}

/* handle_replies processes the complete replies in the buffer. The last unwritten bytes of out have
 * not been sent. It returns WEIR_UNKNOWN if the connection is lost. */
static weir_status handle_replies(weir_producer *p, size_t unwritten) {
	size_t at = 0, settled = 0;
	while (p->in_len - at >= WEIR_HEADER_LEN) {
		weir_header h;
		if (p->inflight == 0) {
			fail(&p->client, WEIR_UNKNOWN, 0, "unsolicited reply");
			return fail_in_flight(p);
		}
		if (check_reply(&p->client, p->in + at, WEIR_T_PUSH, &h) != WEIR_OK)
			return fail_in_flight(p);
		size_t n = WEIR_FRAME_OVERHEAD + (size_t)h.payload_len;
		if (p->in_len - at < n)
			break;
		const uint8_t *body = p->in + at + WEIR_HEADER_LEN;
		if (get32(body + h.payload_len) != weir_crc32(0, body, h.payload_len)) {
			fail(&p->client, WEIR_UNKNOWN, 0, "reply checksum mismatch");
			return fail_in_flight(p);
		}
		at += n;
		p->backoff_ms = 0;
		weir_status s = h.type == WEIR_T_NACK ? handle_nack(&p->client, body, h.payload_len) : WEIR_OK;
		if (s == WEIR_UNKNOWN)
			return fail_in_flight(p);
		settled += WEIR_FRAME_OVERHEAD + get32(p->out + settled + 8);
		if (s != WEIR_REFUSED && settled > p->out_len - unwritten) {
			fail(&p->client, WEIR_UNKNOWN, 0, "a reply to a frame that was not fully written");
			return fail_in_flight(p);
		}
		settle(p, s);
		if (s == WEIR_REFUSED) { /* the daemon has closed the connection */
			fail(&p->client, WEIR_UNKNOWN, 0, "the daemon closed the connection after a refusal");
			return fail_in_flight(p);
		}
	}
	memmove(p->in, p->in + at, p->in_len - at);
	p->in_len -= at;
	if (p->inflight == 0 && p->in_len > 0) {
		fail(&p->client, WEIR_UNKNOWN, 0, "unsolicited reply");
		return fail_in_flight(p);
	}
	p->out_len -= settled;
	memmove(p->out, p->out + settled, p->out_len);
	return WEIR_OK;
}

/* receive reads once without blocking and processes the replies. */
static weir_status receive(weir_producer *p, size_t unwritten) {
	ssize_t k = net_recv(&p->client, p->in + p->in_len, sizeof p->in - p->in_len);
	if (k < 0 && (errno == EINTR || errno == EAGAIN || errno == EWOULDBLOCK))
		return WEIR_OK;
	if (k <= 0) {
		int sys = k < 0 ? errno : ECONNRESET;
		fail(&p->client, WEIR_UNKNOWN, sys, "the daemon closed the connection: %s", strerror(sys));
		return fail_in_flight(p);
	}
	p->in_len += (size_t)k;
	return handle_replies(p, unwritten);
}

/* advance writes and reads until the last unwritten bytes of out are sent and at most inflight
 * records are in flight. */
static weir_status advance(weir_producer *p, size_t unwritten, size_t inflight) {
	int64_t deadline = now_ms() + p->client.timeout_ms;
	while (unwritten > 0 || p->inflight > inflight) {
		if (check_process(p) != WEIR_OK) /* on each turn, because a callback may fork */
			return WEIR_UNKNOWN;
		int64_t left = deadline - now_ms();
		struct pollfd f = {.fd = p->client.fd, .events = (short)(POLLIN | (unwritten > 0 ? POLLOUT : 0))};
		int more = buffered(&p->client);
		int n = left > 0 ? poll(&f, 1, more ? 0 : (int)left) : 0;
		if (more && n >= 0 && left > 0) {
			f.revents = n > 0 ? (short)(f.revents | POLLIN) : POLLIN;
			n = 1;
		}
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0) {
			fail(&p->client, WEIR_UNKNOWN, n < 0 ? errno : ETIMEDOUT, n < 0 ? "poll: %s" : "timeout: %s",
				strerror(n < 0 ? errno : ETIMEDOUT));
			return fail_in_flight(p);
		}
		if (f.revents & POLLOUT) {
			ssize_t k = net_send(&p->client, p->out + p->out_len - unwritten, unwritten);
			if (k > 0)
				unwritten -= (size_t)k;
		}
		if (f.revents & (POLLIN | POLLHUP | POLLERR)) {
			size_t before = p->inflight;
			if (receive(p, unwritten) != WEIR_OK)
				return WEIR_UNKNOWN;
			if (p->inflight < before)
				deadline = now_ms() + p->client.timeout_ms;
		}
	}
	return WEIR_OK;
}

weir_status weir_producer_poll(weir_producer *p) {
	for (size_t before = 0; p->inflight > 0 && p->inflight != before;) {
		before = p->inflight;
		if (check_process(p) != WEIR_OK || receive(p, 0) != WEIR_OK)
			return WEIR_UNKNOWN;
	}
	return WEIR_OK;
}

static int has_room(const weir_producer *p, size_t records, size_t bytes) {
	return p->inflight + records <= p->window && p->out_cap - p->out_len >= bytes;
}

/* stage encodes as many records as fit after the frames in flight, and returns their number. */
static size_t stage(weir_producer *p, const weir_slice *records, size_t n, size_t *bytes) {
	size_t i = 0;
	for (*bytes = 0; i < n && has_room(p, i + 1, *bytes + WEIR_FRAME_OVERHEAD + records[i].len); i++) {
		uint8_t *at = p->out + p->out_len + *bytes;
		size_t len = records[i].len;
		weir_encode_header(at, WEIR_T_PUSH, p->durability, (uint32_t)len);
		memcpy(at + WEIR_HEADER_LEN, records[i].data, len);
		put32(at + WEIR_HEADER_LEN + len, weir_crc32(0, records[i].data, len));
		*bytes += WEIR_FRAME_OVERHEAD + len;
	}
	return i;
}

/* send_some writes as many records as fit, and returns their number. That is 0 if the connection
 * turned out to be closed before any was written. */
static size_t send_some(weir_producer *p, const weir_slice *records, void *const *tags, size_t n) {
	if (p->client.tls != NULL) /* unlike a Unix socket, TCP takes a write after the peer has closed */
		(void)weir_producer_poll(p);
	while (!has_room(p, 1, WEIR_FRAME_OVERHEAD + records[0].len))
		(void)advance(p, 0, p->inflight / 2); /* failures are reported through the callback */
	(void)check_process(p); /* after the callbacks, which may fork */
	int reused = p->inflight > 0;
	if (!reused && p->client.fd < 0)
		pause_before_connect(p);
	if (!reused && connect_to(&p->client, now_ms() + p->client.timeout_ms) != WEIR_OK) {
		p->client.error.status = WEIR_UNKNOWN;
		for (size_t i = 0; i < n; i++)
			p->outcome(p->context, tags[i], WEIR_UNKNOWN, &p->client.error);
		return n;
	}
	size_t bytes, count = stage(p, records, n, &bytes);
	ssize_t k = net_send(&p->client, p->out + p->out_len, bytes);
	if (reused && k < 0 && (errno == EPIPE || errno == ECONNRESET)) {
		(void)advance(p, 0, 0); /* replies may still be readable */
		drop(&p->client);
		return 0;
	}
	for (size_t i = 0; i < count; i++)
		p->tags[(p->first + p->inflight++) % p->window] = tags[i];
	p->out_len += bytes;
	if (k != (ssize_t)bytes)
		(void)advance(p, k > 0 ? bytes - (size_t)k : bytes, p->window);
	return count;
}

weir_status weir_producer_send_all(weir_producer *p, const weir_slice *records, void *const *tags, size_t n) {
	for (size_t i = 0; i < n; i++) {
		weir_status s = check_record(&p->client, records[i].data, records[i].len);
		if (s != WEIR_OK)
			return s;
		if (records[i].len > p->out_cap - WEIR_FRAME_OVERHEAD)
			return fail(&p->client, WEIR_INVALID, 0, "a record of %zu bytes does not fit the buffer of %zu",
				records[i].len, p->out_cap);
	}
	for (size_t i = 0; i < n;)
		i += send_some(p, records + i, tags + i, n - i);
	return n == 0 || p->client.fd >= 0 ? WEIR_OK : WEIR_UNKNOWN;
}

weir_status weir_producer_send(weir_producer *p, const void *payload, size_t len, void *tag) {
	return weir_producer_send_all(p, &(weir_slice){payload, len}, &tag, 1);
}

weir_status weir_producer_flush(weir_producer *p) { return p->inflight == 0 ? WEIR_OK : advance(p, 0, 0); }

weir_status weir_producer_close(weir_producer *p) {
	weir_status s = weir_producer_flush(p);
	weir_close(&p->client);
	return s;
}

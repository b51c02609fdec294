/* weir_tls.h is the internal interface of weir_tls.c. It is not installed. */
#ifndef WEIR_TLS_H
#define WEIR_TLS_H

#include "weir.h"

#include <sys/types.h>

#define WEIR_TLS_SCHEME "weir+tls://"

#pragma GCC visibility push(hidden)

/* weir_tls_dial connects and authenticates to an address that starts with WEIR_TLS_SCHEME
 * (docs/spec/wire.md, "Over the network"). It returns the connection and stores its non-blocking socket
 * in *fd. On failure it returns NULL and writes the reason to why; errno is ECONNREFUSED if
 * nothing listens. If given is NULL, the environment variables name the certificates. */
void *weir_tls_dial(const char *address, struct ssl_ctx_st *given, int timeout_ms, int *fd, char *why, size_t why_len);

/* weir_tls_send and weir_tls_recv behave like send and recv on a non-blocking socket. */
ssize_t weir_tls_send(void *tls, const void *b, size_t n);
ssize_t weir_tls_recv(void *tls, void *b, size_t n);

/* weir_tls_buffered reports whether there is decrypted input, which poll cannot see. */
int weir_tls_buffered(void *tls);

/* weir_tls_free frees the connection, but not its socket. */
void weir_tls_free(void *tls);

#pragma GCC visibility pop

#endif

/* ssl_ctx sends a health check to the daemon at WEIR_SOCKET, for clients/tls.sh. */
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>

#include "weir.h"

int main(void) {
	SSL_CTX *ctx = NULL;
	if (getenv("TLS_CA") != NULL) {
		ctx = SSL_CTX_new(TLS_client_method());
		SSL_CTX_load_verify_locations(ctx, getenv("TLS_CA"), NULL);
		SSL_CTX_use_certificate_chain_file(ctx, getenv("TLS_CERT"));
		SSL_CTX_use_PrivateKey_file(ctx, getenv("TLS_KEY"), SSL_FILETYPE_PEM);
	}
	weir_client c;
	weir_init(&c, NULL, 0);
	int ok = weir_set_ssl_ctx(ctx) == WEIR_OK && weir_health(&c) == WEIR_OK;
	if (!ok)
		(void)fprintf(stderr, "%s\n", c.error.text);
	weir_close(&c);
	SSL_CTX_free(ctx);
	return !ok;
}

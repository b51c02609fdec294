/* health sends a health check to the daemon at WEIR_SOCKET. */
#include <stdio.h>

#include "weir.h"

int main(void) {
	weir_client c;
	if (weir_init(&c, NULL, 0) != WEIR_OK || weir_health(&c) != WEIR_OK) {
		fprintf(stderr, "%s\n", c.error.text);
		return 1;
	}
	weir_close(&c);
	return 0;
}

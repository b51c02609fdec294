/* speed sends the bursts of clients/speed.py. Without HAS_SEND_ALL, it uses only what every release
 * has. */
#include "../weir.h"

#include <stdio.h>
#include <string.h>

enum { WINDOW = 256, BATCH = 1000 };

static char record[256];
static weir_slice batch[BATCH];
static long acked;

static void count(void *context, void *tag, weir_status status, const weir_error *error) {
	(void)context, (void)tag, (void)error;
	acked += status == WEIR_OK;
}

static void produce(weir_producer *p, int all) {
#ifdef HAS_SEND_ALL
	static void *tags[BATCH];
	if (all) {
		weir_producer_send_all(p, batch, tags, BATCH);
		return;
	}
#endif
	(void)all; /* in a release without send_all, send buffers as that does */
	for (int i = 0; i < BATCH; i++)
		weir_producer_send(p, record, sizeof record, NULL);
}

static void burst(const char *name, weir_client *c, weir_producer *p) {
	if (strcmp(name, "single\n") == 0) {
		for (int i = 0; i < 100; i++)
			acked += weir_push(c, WEIR_DURABLE, record, sizeof record) == WEIR_OK;
	} else if (strcmp(name, "batches\n") == 0) {
		uint8_t ok[BATCH];
		for (int i = 0; i < 20 && weir_push_batch(c, WEIR_DURABLE, batch, BATCH, ok) == WEIR_OK; i++)
			for (int j = 0; j < BATCH; j++)
				acked += ok[j];
	} else {
		for (int i = 0; i < 10; i++)
			produce(p, strcmp(name, "send_all\n") == 0);
		weir_producer_flush(p);
	}
}

int main(int argc, char **argv) {
	static void *tags[WINDOW];
	static uint8_t buffer[WINDOW * (sizeof record + WEIR_FRAME_OVERHEAD)];
	if (argc != 2)
		return 2;
	weir_client c;
	weir_producer p;
	weir_producer_options o = {.path = argv[1], .outcome = count, .tags = tags, .window = WINDOW,
		.buffer = buffer, .buffer_len = sizeof buffer};
	if (weir_init(&c, argv[1], 0) != WEIR_OK || weir_producer_init(&p, &o) != WEIR_OK)
		return 1;
	for (int i = 0; i < BATCH; i++)
		batch[i] = (weir_slice){record, sizeof record};
	for (char name[32]; fgets(name, sizeof name, stdin) != NULL; acked = 0) {
		burst(name, &c, &p);
		if (printf("%ld\n", acked) < 0 || fflush(stdout) != 0)
			return 1;
	}
	weir_close(&c);
	return weir_producer_close(&p) != WEIR_OK;
}

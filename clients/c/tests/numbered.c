/* numbered checks the static functions for numbered pushes against the vectors in its argument. */
#include "../weir.c" /* NOLINT(bugprone-suspicious-include) */

/* after returns the text that follows the next key. */
static const char *after(const char *text, const char *key) { return strstr(text, key) + strlen(key); }

/* unhex decodes text up to a quote, and returns the number of bytes. */
static size_t unhex(const char *text, uint8_t *out) {
	size_t n = 0;
	for (; *text != '"'; text += 2)
		out[n++] = (uint8_t)strtol((char[]){text[0], text[1], 0}, NULL, 16);
	return n;
}

static int holds(const char *exchange) {
	uint8_t frame[1024], records[512], want[1024], reply[64];
	identity id = {0};
	size_t count = 0, bytes = 0;
	unhex(after(exchange, "\"token\": \""), id.token);
	id.name_len = (uint8_t)unhex(after(exchange, "\"name\": \""), id.name);
	int flags = (int)strtol(after(exchange, "\"flags\": "), NULL, 10);
	uint64_t first = strtoull(after(exchange, "\"first\": \""), NULL, 10), number;
	for (const char *r = strpbrk(after(exchange, "\"records\": ["), "\"]"); *r == '"'; count++) {
		size_t n = unhex(r + 1, records + bytes + 4);
		put32(records + bytes, (uint32_t)n);
		bytes += 4 + n;
		r = strpbrk(r + 2 + 2 * n, "\"]");
	}
	size_t n = encode_prefix(frame, WEIR_DURABLE, &id, flags, first, no_position, count, bytes);
	memcpy(frame + n, records, bytes);
	n += bytes;
	put32(frame + n, weir_crc32(0, frame + WEIR_HEADER_LEN, n - WEIR_HEADER_LEN));
	if (unhex(after(exchange, "\"request\": \""), want) != n + 4 || memcmp(frame, want, n + 4) != 0)
		return 0;

	weir_client c = {.fd = -1};
	weir_header h;
	if (unhex(after(exchange, "\"reply\": \""), reply) <= WEIR_FRAME_OVERHEAD ||
		check_reply(&c, reply, T_PUSH_NUMBERED, &h) != WEIR_OK)
		return 0;
	if (h.type == WEIR_T_NACK)
		return handle_nack(&c, reply + WEIR_HEADER_LEN, h.payload_len) == WEIR_TRANSIENT;
	return decode_progress(reply + WEIR_HEADER_LEN, h.payload_len, &number) >= 0 &&
		(first == 0 || number == first + count - 1);
}

int main(int argc, char **argv) {
	static char json[1 << 20];
	FILE *f = argc == 2 ? fopen(argv[1], "r") : NULL;
	if (f == NULL)
		return 2;
	size_t size = fread(json, 1, sizeof json - 1, f);
	if (fclose(f) != 0 || size == 0)
		return 2;
	int checked = 0;
	for (const char *at = strstr(json, "\"fields\""); at != NULL; at = strstr(at + 1, "\"fields\""), checked++) {
		if (!holds(at)) {
			printf("exchange %d differs\n", checked);
			return 1;
		}
	}
	return checked <= 10;
}

/* The driver for `conformance client`. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "weir.h"

enum { WINDOW = 256 };

static const char *state(weir_status s) { return s == WEIR_OK ? "acked" : s == WEIR_REFUSED ? "refused" : "unknown"; }

static void on_outcome(void *outcomes, void *text, weir_status s, const weir_error *error) {
	(void)error;
	(void)fprintf(outcomes, "%s=%s ", (char *)text, state(s));
	free(text);
}

static weir_status push_in_child(weir_client *c, const char *text) {
	int status = 0;
	pid_t pid = fork();
	if (pid == 0)
		_exit((int)weir_push(c, WEIR_DURABLE, text, strlen(text)));
	return waitpid(pid, &status, 0) == pid ? (weir_status)WEXITSTATUS(status) : WEIR_UNKNOWN;
}

int main(void) {
	static void *tags[WINDOW];
	static uint8_t buffer[64 << 10];
	static char line[256], reported[64 << 10];
	static weir_client c;
	static weir_producer p;
	FILE *outcomes = fmemopen(reported, sizeof reported, "w");
	while (fgets(line, sizeof line, stdin) != NULL) {
		const char *command = strtok(line, " \n"), *argument = strtok(NULL, " \n"), *answer = "ok";
		int ms = argument == NULL ? 0 : (int)strtol(argument, NULL, 10);
		if (argument == NULL)
			argument = "";
		if (strcmp(command, "client") == 0) {
			weir_init(&c, NULL, ms);
		} else if (strcmp(command, "push") == 0) {
			answer = state(weir_push(&c, WEIR_DURABLE, argument, strlen(argument)));
		} else if (strcmp(command, "fork") == 0) {
			answer = state(push_in_child(&c, argument));
		} else if (strcmp(command, "producer") == 0) {
			weir_producer_options o = {.timeout_ms = ms, .outcome = on_outcome, .context = outcomes, .tags = tags,
				.window = WINDOW, .buffer = buffer, .buffer_len = sizeof buffer};
			weir_producer_init(&p, &o);
		} else if (strcmp(command, "send") == 0) {
			weir_producer_send(&p, argument, strlen(argument), strdup(argument));
		} else if (strcmp(command, "flush") == 0) {
			weir_producer_poll(&p);
			weir_producer_flush(&p);
			(void)fputc(0, outcomes);
			(void)fflush(outcomes);
			(void)fseek(outcomes, 0, SEEK_SET);
			answer = reported;
		} else {
			answer = "skip";
		}
		if (puts(answer) < 0 || fflush(stdout) != 0)
			return 1;
	}
	return fclose(outcomes) != 0;
}

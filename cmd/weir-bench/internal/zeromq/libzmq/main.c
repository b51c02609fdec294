/* Usage: libzmq push|req BYTES COUNT
 *
 * Passes COUNT messages between two sockets of libzmq over loopback TCP, as zeromq.go does with weida/zmq, and prints
 * the nanoseconds from the first message to the last. With the argument "version", it prints libzmq's version. */
#define _POSIX_C_SOURCE 200809L
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <zmq.h>

struct run {
    int is_request;
    size_t bytes;
    long count;
    char endpoint[256];
};

static void check(int ok, const char *what) {
    if (!ok) {
        (void)fprintf(stderr, "%s: %s\n", what, zmq_strerror(zmq_errno()));
        _Exit(1);
    }
}

static long long now(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000000000LL + t.tv_nsec;
}

static void receive(void *socket, zmq_msg_t *message, size_t bytes) {
    check(zmq_msg_recv(message, socket, 0) >= 0, "receive");
    check(zmq_msg_size(message) == bytes, "a message has the wrong size");
}

/* The client has a context of its own, and so an I/O thread, as it would in another process. */
static void *client(void *argument) {
    const struct run *run = argument;
    void *context = zmq_ctx_new();
    void *socket = zmq_socket(context, run->is_request ? ZMQ_REQ : ZMQ_PUSH);
    check(zmq_connect(socket, run->endpoint) == 0, "connect");
    char *body = calloc(run->bytes, 1);
    zmq_msg_t reply;
    zmq_msg_init(&reply);
    for (long i = 0; i <= run->count; i++) {
        check(zmq_send(socket, body, run->bytes, 0) >= 0, "send");
        if (run->is_request) {
            receive(socket, &reply, run->bytes);
        }
    }
    free(body);
    return NULL;
}

int main(int argc, char **argv) {
    if (argc != 4) {
        int major = 0;
        int minor = 0;
        int patch = 0;
        zmq_version(&major, &minor, &patch);
        return printf("%d.%d.%d\n", major, minor, patch) < 0;
    }
    struct run run = {strcmp(argv[1], "req") == 0, strtoul(argv[2], NULL, 10), strtol(argv[3], NULL, 10), ""};
    void *socket = zmq_socket(zmq_ctx_new(), run.is_request ? ZMQ_REP : ZMQ_PULL);
    check(zmq_bind(socket, "tcp://127.0.0.1:*") == 0, "bind");
    size_t size = sizeof run.endpoint;
    check(zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, run.endpoint, &size) == 0, "get the endpoint");
    pthread_t thread = 0;
    check(pthread_create(&thread, NULL, client, &run) == 0, "start a thread");

    zmq_msg_t message;
    zmq_msg_init(&message);
    long long began = 0;
    for (long i = 0; i <= run.count; i++) {
        receive(socket, &message, run.bytes);
        if (i == 0) {
            began = now();
        }
        if (run.is_request) {
            check(zmq_msg_send(&message, socket, 0) >= 0, "reply");
        }
    }
    long long took = now() - began;
    check(pthread_join(thread, NULL) == 0, "wait for the client");
    return printf("%lld\n", took) < 0;
}

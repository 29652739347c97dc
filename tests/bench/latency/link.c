/* A simulated network: `link PORT NANOSECONDS` accepts connections on its standard input, and
 * forwards them to a port of 127.0.0.1, with this delay in each direction.
 *
 * Each direction has a thread and a bounded queue, so a slow receiver only delays its own sender. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000
#define PACKETS_MAX 128

struct packet {
    int64_t arrival;
    ssize_t size; /* not positive: the end of the stream */
    char data[1 << 16];
};

struct direction {
    int source, target;
    struct packet queue[PACKETS_MAX];
};

static int64_t delay;

static int64_t nanoseconds(void) {
    struct timespec clock;
    clock_gettime(CLOCK_MONOTONIC, &clock);
    return (int64_t)clock.tv_sec * SECOND + clock.tv_nsec;
}

/* Returns whether the stream continues. */
static bool deliver(const struct packet *packet, int target) {
    for (ssize_t done = 0, count; done < packet->size; done += count) {
        count = send(target, packet->data + done, packet->size - done, MSG_NOSIGNAL);
        if (count < 0) return false;
    }
    return packet->size > 0;
}

static void *forward(void *argument) {
    struct direction *way = argument;
    size_t head = 0, queued = 0;
    for (bool is_open = true;;) {
        int64_t wait = queued ? way->queue[head].arrival - nanoseconds() : 60LL * SECOND;
        if (wait <= 0) {
            if (!deliver(&way->queue[head], way->target)) break;
            head = --queued ? (head + 1) % PACKETS_MAX : 0;
            continue;
        }
        struct pollfd input = {.fd = way->source, .events = POLLIN};
        struct timespec timeout = {.tv_sec = wait / SECOND, .tv_nsec = wait % SECOND};
        if (ppoll(&input, is_open && queued < PACKETS_MAX, &timeout, NULL) > 0) {
            struct packet *packet = &way->queue[(head + queued++) % PACKETS_MAX];
            packet->size = recv(way->source, packet->data, sizeof packet->data, 0);
            packet->arrival = nanoseconds() + delay;
            is_open = packet->size > 0;
        }
    }
    shutdown(way->target, SHUT_WR);
    close(way->source);
    close(way->target);
    free(way);
    return NULL;
}

static void start(int source, int target) {
    struct direction *way = malloc(sizeof *way);
    if (!way || (way->source = dup(source)) < 0 || (way->target = dup(target)) < 0 ||
        setsockopt(target, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) != 0)
        err(1, "cannot forward a connection");
    pthread_t thread;
    if (pthread_create(&thread, NULL, forward, way) != 0) errx(1, "cannot start a thread");
    pthread_detach(thread);
}

int main(int argc, char **argv) {
    if (argc != 3) errx(64, "usage: link PORT NANOSECONDS");
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(argv[1]))};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    delay = atoll(argv[2]);
    prctl(PR_SET_TIMERSLACK, 1UL);
    prctl(PR_SET_PDEATHSIG, (unsigned long)SIGKILL);
    for (;;) {
        int client = accept(STDIN_FILENO, NULL, NULL), server = socket(AF_INET, SOCK_STREAM, 0);
        if (client < 0 || server < 0) err(1, "cannot accept a connection");
        /* If the server is not running yet, the client sees a closed connection, and retries. */
        if (connect(server, (struct sockaddr *)&address, sizeof address) == 0) {
            start(client, server);
            start(server, client);
        }
        close(client);
        close(server);
    }
}

/* storing: publishers whose messages a stream stores and acknowledges.
 *
 * As the clients' asynchronous publishing does it: a publisher has one wildcard subscription
 * `_INBOX.PPPP.*`, each message its own reply subject under it, and --in-flight messages may
 * be without an acknowledgement. One thread serves all publishers.
 */
#include "load.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>

enum { NUMBER_DIGITS = 4, TOKEN_DIGITS = 8, SUBJECT_DIGITS = 6, BATCH_BYTES = 64 * 1024,
       BUFFER_SIZE = 256 * 1024, PATIENCE_MS = 30000 };

struct writer {
    struct connection connection;
    uint64_t sent, acknowledged;
    uint64_t most;                      /* messages to send */
    char *batch;
    size_t frame_size, frames, written, filled;
    size_t subject_at, reply_at;        /* where the digits are in a frame */
    char *in;
    size_t held;
};

/* A request to the API, which has to succeed. */
void stream_request(struct connection *c, const char *subject, const char *request)
{
    char line[1024], answer[8192];
    size_t held = 0;
    /* One answer only: a cluster of nats-server can answer a creation twice. */
    int n = snprintf(line, sizeof line,
                     "SUB _INBOX.api 9\r\nUNSUB 9 1\r\nPUB %s _INBOX.api %zu\r\n%s\r\n",
                     subject, strlen(request), request);
    connection_write_all(c, line, (size_t)n);
    for (;;) {
        size_t got = connection_read(c, answer + held, sizeof answer - 1 - held);
        if (got == WOULD_BLOCK) {
            connection_wait(c, POLLIN);
            continue;
        }
        held += got;
        answer[held] = 0;
        char *body = strstr(answer, "\r\n");
        if (body && (body = strstr(body + 2, "}\r\n"))) {
            if (strstr(answer, "\"error\""))
                fail("%s: %s", subject, answer);
            break;
        }
        if (strstr(answer, "NATS/1.0 503"))
            fail("there is no JetStream");
    }
    connection_sync(c);
}

void stream_create(const struct options *options)
{
    struct connection c;
    char request[512];
    connection_open(&c, options, "publisher", 0);
    snprintf(request, sizeof request,
             "{\"name\":\"BENCH\",\"subjects\":[\"bench.>\"],\"storage\":\"file\"%s}",
             options->limits);
    stream_request(&c, "$JS.API.STREAM.CREATE.BENCH", request);
    connection_close(&c);
}

static void writer_init(struct writer *w, const struct options *options, int number,
                        uint64_t most)
{
    char header[HEADER_MAX * 2], line[64];
    size_t size = options->size;
    int n = snprintf(header, sizeof header, "PUB bench.%0*d _INBOX.%0*d.%0*d ",
                     SUBJECT_DIGITS, 0, NUMBER_DIGITS, number, TOKEN_DIGITS, 0);
    connection_open(&w->connection, options, "publisher", number);
    w->most = most;
    w->subject_at = strlen("PUB bench.");
    w->reply_at = (size_t)n - 1 - TOKEN_DIGITS;
    n += snprintf(header + n, sizeof header - (size_t)n, "%zu\r\n", size);
    w->frame_size = (size_t)n + size + 2;
    w->frames = BATCH_BYTES / w->frame_size ? BATCH_BYTES / w->frame_size : 1;
    w->batch = allocate(w->frames * w->frame_size);
    w->in = allocate(BUFFER_SIZE);
    for (size_t i = 0; i < w->frames; i++) {
        char *frame = w->batch + i * w->frame_size;
        memcpy(frame, header, (size_t)n);
        memset(frame + n, 'x', size);
        memcpy(frame + (size_t)n + size, "\r\n", 2);
    }
    n = snprintf(line, sizeof line, "SUB _INBOX.%0*d.* 1\r\n", NUMBER_DIGITS, number);
    connection_write_all(&w->connection, line, (size_t)n);
    connection_sync(&w->connection);
}

/* Writes what may be in flight and what the socket takes. */
static void publish(struct writer *w, const struct options *options, bool more)
{
    for (;;) {
        if (w->written == w->filled) {
            uint64_t room = (uint64_t)options->in_flight - (w->sent - w->acknowledged);
            uint64_t left = w->most - w->sent;
            size_t count = room < w->frames ? (size_t)room : w->frames;
            if (count > left)
                count = (size_t)left;
            /* a write for each acknowledgement would measure the client */
            if (!more || !count || (count < w->frames && count < left
                                    && room * 8 < (uint64_t)options->in_flight))
                return;
            for (size_t i = 0; i < count; i++, w->sent++) {
                char *frame = w->batch + i * w->frame_size;
                uint64_t subject = w->sent % (uint64_t)options->subjects;
                fixed_digits(frame + w->subject_at, SUBJECT_DIGITS, subject);
                fixed_digits(frame + w->reply_at, TOKEN_DIGITS, w->sent);
            }
            w->written = 0;
            w->filled = count * w->frame_size;
        }
        size_t n = connection_write(&w->connection, w->batch + w->written, w->filled - w->written);
        if (n == WOULD_BLOCK)
            return;
        w->written += n;
    }
}

/* Counts acknowledgements: "MSG _INBOX.PPPP.TTTTTTTT 1 size\r\n{"stream":...}\r\n". */
static void acknowledged(struct writer *w)
{
    static const char STORED[] = "{\"stream\":\"BENCH\"";
    size_t used = 0;
    char *end;
    w->held += connection_read(&w->connection, w->in + w->held, BUFFER_SIZE - w->held);
    while ((end = memchr(w->in + used, '\n', w->held - used))) {
        char *line = w->in + used;
        size_t length = (size_t)(end - line) + 1, size = 0, unit = 1;
        if (memcmp(line, "MSG ", 4) != 0) {
            bool pong = false;
            connection_control_line(&w->connection, line, length, &pong);
            used += length;
            continue;
        }
        for (char *p = end - 2; *p != ' '; p--, unit *= 10)
            size += (size_t)(*p - '0') * unit;
        if (w->held - used < length + size + 2)
            break;
        if (size < sizeof STORED || memcmp(end + 1, STORED, sizeof STORED - 1) != 0)
            fail("publisher %d: not stored: %.*s", w->connection.number, (int)size, end + 1);
        w->acknowledged++;
        used += length + size + 2;
    }
    w->held -= used;
    memmove(w->in, w->in + used, w->held);
}

static uint64_t run_phase(struct writer *writers, const struct options *options, int epoll,
                          double seconds)
{
    uint64_t stop = now_ns() + (uint64_t)(seconds * 1e9), count = 0;
    struct epoll_event events[64];
    for (int i = 0; i < options->publishers; i++)
        count -= writers[i].acknowledged;
    for (;;) {
        bool more = now_ns() < stop, busy = false;
        for (int i = 0; i < options->publishers; i++) {
            publish(&writers[i], options, more);
            busy |= writers[i].acknowledged != writers[i].sent;
            more &= writers[i].sent != writers[i].most;
        }
        if (!more && !busy)
            break;
        int n = epoll_wait(epoll, events, 64, PATIENCE_MS);
        if (n == 0)
            fail("messages are without an acknowledgement for %d s", PATIENCE_MS / 1000);
        for (int e = 0; e < n; e++)
            acknowledged(events[e].data.ptr);
    }
    for (int i = 0; i < options->publishers; i++)
        count += writers[i].acknowledged;
    return count;
}

void stream_fill(const struct options *options)
{
    struct options own = *options;
    struct epoll_event event = {.events = EPOLLIN};
    struct writer w = {0};
    int epoll = epoll_create1(0);
    own.publishers = 1;
    own.in_flight = 4096;
    writer_init(&w, &own, 0, (uint64_t)options->count);
    event.data.ptr = &w;
    epoll_ctl(epoll, EPOLL_CTL_ADD, w.connection.fd, &event);
    run_phase(&w, &own, epoll, options->deadline);
    connection_close(&w.connection);
}

/* Stores --count messages, for a measurement that follows. */
void run_filling(const struct options *options)
{
    stream_create(options);
    control_ready();
    stream_fill(options);
    control_done("\"stored\": %ld", options->count);
}

void run_storing(const struct options *options)
{
    struct writer *writers = allocate(sizeof *writers * (size_t)options->publishers);
    int epoll = epoll_create1(0);
    stream_create(options);
    for (int i = 0; i < options->publishers; i++) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &writers[i]};
        writer_init(&writers[i], options, i, UINT64_MAX);
        epoll_ctl(epoll, EPOLL_CTL_ADD, writers[i].connection.fd, &event);
    }
    run_phase(writers, options, epoll, options->warmup);
    control_ready();
    double cpu = own_cpu_seconds();
    uint64_t start = now_ns();
    uint64_t count = run_phase(writers, options, epoll, options->seconds);
    double seconds = seconds_since(start);
    control_done("\"stored\": %llu, \"seconds\": %.6f, \"store_rate\": %.1f, "
                 "\"client_cpu_seconds\": %.3f",
                 (unsigned long long)count, seconds, (double)count / seconds,
                 own_cpu_seconds() - cpu);
}

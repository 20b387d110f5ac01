/* consuming: one client reads the messages of a stream, and with --acks acknowledges each.
 *
 * A push consumer delivers them. Without acknowledgements it is the one that clients use to
 * read a stream in order, with flow control. With --pull, the client keeps two requests open, as
 * the clients' `consume` does. --count messages are stored before the measured part. */
#include "load.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

enum { BUFFER_SIZE = 1 << 20, OUT_SIZE = 64 * 1024, ACK_MAX = 256, MOST_PENDING = 20000,
       PULL_BATCH = 1000 };

/* A slow server is not measured for longer. */
static const double MOST_SECONDS = 10;

struct reader {
    struct connection connection;
    char *in, *out;
    size_t held, filled;
    long received, requested;
};

static void acknowledge(struct reader *r, const char *subject, size_t length)
{
    if (r->filled + length + ACK_MAX > OUT_SIZE) {
        connection_write_all(&r->connection, r->out, r->filled);
        r->filled = 0;
    }
    memcpy(r->out + r->filled, "PUB ", 4);
    memcpy(r->out + r->filled + 4, subject, length);
    memcpy(r->out + r->filled + 4 + length, " 0\r\n\r\n", 6);
    r->filled += length + 10;
}

/* "HMSG subject 1 reply headers size": a status has a reply if it asks whether everything before it
   was read. */
static void answer_status(struct reader *r, const char *line, size_t length)
{
    const char *words[8];
    int count = 0;
    for (const char *p = line; p < line + length && count < 8; p++)
        if (p == line || p[-1] == ' ')
            words[count++] = p;
    if (count == 6)
        acknowledge(r, words[3], (size_t)(words[4] - words[3]) - 1);
}

/* "MSG subject 1 reply size", or a status; false if it is not complete. It is read from its end, as
   a split into words would cost more than the server spends on the message. */
static bool take(struct reader *r, const struct options *options, const char *line, size_t length,
                 size_t left, size_t *whole)
{
    const char *end = line + length - 2, *reply;
    size_t size = 0, unit = 1;
    while (*--end != ' ') {
        size += (size_t)(*end - '0') * unit;
        unit *= 10;
    }
    *whole = length + size + 2;
    if (left < *whole)
        return false;
    if (line[0] == 'H') {
        answer_status(r, line, length - 2);
        return true;
    }
    if (options->acks) {
        for (reply = end; reply[-1] != ' '; reply--)
            continue;
        acknowledge(r, reply, (size_t)(end - reply));
    }
    r->received++;
    return true;
}

static void read_some(struct reader *r, const struct options *options)
{
    size_t used = 0, whole;
    char *end;
    size_t n = connection_read(&r->connection, r->in + r->held, BUFFER_SIZE - r->held);
    if (n == WOULD_BLOCK)
        connection_wait(&r->connection, POLLIN);
    r->held += n;
    while ((end = memchr(r->in + used, '\n', r->held - used))) {
        char *line = r->in + used;
        size_t length = (size_t)(end - line) + 1;
        bool pong = false;
        if (line[0] == 'M' || line[0] == 'H') {
            if (!take(r, options, line, length, r->held - used, &whole))
                break;
        } else {
            connection_control_line(&r->connection, line, length, &pong);
            whole = length;
        }
        used += whole;
    }
    r->held -= used;
    memmove(r->in, r->in + used, r->held);
    connection_write_all(&r->connection, r->out, r->filled);
    r->filled = 0;
}

static void pull(struct reader *r)
{
    char line[128];
    for (; r->requested - r->received <= PULL_BATCH; r->requested += PULL_BATCH) {
        int n = snprintf(line, sizeof line,
                         "PUB $JS.API.CONSUMER.MSG.NEXT.BENCH.C to.me 15\r\n{\"batch\":%5d}\r\n",
                         PULL_BATCH);
        connection_write_all(&r->connection, line, (size_t)n);
    }
}

void run_consuming(const struct options *options)
{
    struct reader r = {.in = allocate(BUFFER_SIZE), .out = allocate(OUT_SIZE)};
    struct connection requester;
    char request[512];
    static const char PLAIN[] = "\"ack_policy\":\"none\",\"flow_control\":true,"
                                "\"idle_heartbeat\":5000000000";
    static const char PER_KEY[] = ",\"metadata\":{\"pubsub.max_ack_pending_per_key\":\"1\"}";
    char acks[192];
    snprintf(acks, sizeof acks, "\"ack_policy\":\"explicit\",\"max_ack_pending\":%d%s",
             MOST_PENDING, options->per_key ? PER_KEY : "");
    snprintf(request, sizeof request,
             "{\"stream_name\":\"BENCH\",\"config\":{\"name\":\"C\",%s,%s}}",
             options->pull ? "\"durable_name\":\"C\"" : "\"deliver_subject\":\"to.me\"",
             options->acks ? acks : PLAIN);
    stream_create(options);
    stream_fill(options);
    connection_open(&r.connection, options, "subscriber", 0);
    connection_write_all(&r.connection, "SUB to.me 1\r\n", 13);
    connection_sync(&r.connection);
    connection_open(&requester, options, "publisher", 0);
    control_ready();
    double cpu = own_cpu_seconds();
    uint64_t start = now_ns();
    stream_request(&requester, "$JS.API.CONSUMER.CREATE.BENCH.C", request);
    while (r.received < options->count && seconds_since(start) < MOST_SECONDS) {
        if (options->pull)
            pull(&r);
        read_some(&r, options);
    }
    double seconds = seconds_since(start);
    control_done("\"consumed\": %ld, \"seconds\": %.6f, \"consume_rate\": %.1f, "
                 "\"client_cpu_seconds\": %.3f",
                 r.received, seconds, (double)r.received / seconds, own_cpu_seconds() - cpu);
}

/* flow: publishers send to subscribers for some time. */
#include "load.h"

static void report(struct traffic_result r, double cpu)
{
    control_done("\"published\": %llu, \"delivered\": %llu, \"seconds\": %.6f, "
                 "\"publish_rate\": %.1f, \"delivery_rate\": %.1f, "
                 "\"client_cpu_seconds\": %.3f",
                 (unsigned long long)r.published, (unsigned long long)r.delivered, r.seconds,
                 (double)r.published / r.seconds, (double)r.delivered / r.seconds,
                 cpu);
}

void run_flow(const struct options *options)
{
    struct traffic *t = traffic_open(options);
    if (options->warmup > 0)
        traffic_run(t, options->warmup);
    control_ready();
    double cpu = own_cpu_seconds();
    struct traffic_result r = traffic_run(t, options->seconds);
    report(r, own_cpu_seconds() - cpu);
}

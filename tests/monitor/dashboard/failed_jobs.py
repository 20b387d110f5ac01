"""Lets jobs fail, so that the dashboard has dead letters to show."""

from __future__ import annotations

from tests.support.patience import PATIENCE, wait_for

COUNTS = "#reasons td.number"


def take(app, stream, consumer="c"):
    subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}"
    return app(app.client.request(subject, b"", PATIENCE, old_style=True))


def fail(app, stream, consumer, *reasons):
    metadata = {"pubsub.dead_letter_subject": f"{stream}_DEAD.jobs"}
    subject, before = f"{stream}.{consumer}", app.messages(f"{stream}_DEAD")
    app(
        app.js.add_consumer(
            stream, durable_name=consumer, metadata=metadata, filter_subject=subject
        )
    )
    for number, reason in enumerate(reasons):
        app(app.js.publish(subject, b"\xff%d" % number))
        app(
            app.client.request(
                take(app, stream, consumer).reply, f"+TERM {reason}".encode(), PATIENCE
            )
        )
    wait_for(lambda: app.messages(f"{stream}_DEAD") == before + len(reasons))

"""``$JS.API.STREAM.SNAPSHOT`` and ``RESTORE``: back up a stream to an archive, and restore it."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar

from twisted.logger import Logger

from pubsub.jetstream import errors
from pubsub.jetstream import fields as f
from pubsub.jetstream.api.requests import ApiRequest, Body, Row, check_file_name
from pubsub.jetstream.api.streams import describe_stream, with_level
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import JsonFields, render_moment
from pubsub.jetstream.lifecycle.operations import check_restored
from pubsub.jetstream.names import is_reserved
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.jetstream.streams.fetching import first_time_fetched
from pubsub.router.subjects import is_publishable

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["ROWS"]

_log = Logger()


@dataclass(eq=False, repr=False)
class _SnapshotRequest(JsonFields):
    go_name: ClassVar[str] = "JSApiStreamSnapshotRequest"
    deliver_subject: str = f.subject("deliver_subject")
    no_consumers: bool = f.flag("no_consumers")
    #: bytes of one chunk, and of all unacknowledged chunks
    chunk_size: int = f.integer("chunk_size")
    window_size: int = f.integer("window_size")
    #: accepted without effect: checksums are always verified
    jsck: bool = f.flag("jsck")
    #: for the increments of ``pubsub-admin backup``, which reads their messages by gets
    pubsub_no_messages: bool = f.flag("pubsub_no_messages")


def _snapshot(request: ApiRequest) -> Steps[dict[str, Any]]:
    from pubsub.jetstream.backups.packing import FILES, PACKERS, pack_without_messages
    from pubsub.jetstream.backups.sending import Backup

    body = request.read(_SnapshotRequest)
    hosted = request.stream()
    target = body.deliver_subject.encode()
    if not is_publishable(target) or is_reserved(target):
        raise ApiError(errors.SNAPSHOT_DELIVER_SUBJECT_INVALID)
    yield from first_time_fetched(hosted.stream.store)
    account, name, client = request.account, hosted.stream.name, request.describe_requester()
    start, backup_format = render_moment(account.now()), account.server_limits.backup_format

    def finished(error: str) -> None:
        fields = {"stream": name, "start": start, "end": render_moment(account.now())}
        outcome = {"error": error} if error else {}
        if error:
            _log_failure(request, "backup", name, error)
        _advise(request, "snapshot_complete", name, {**fields, "client": client, **outcome})

    pack = pack_without_messages if body.pubsub_no_messages else PACKERS[backup_format]
    send = partial(
        Backup,
        hosted,
        account.client,
        target,
        pack(hosted, not body.no_consumers),
        chunk=body.chunk_size,
        window=body.window_size,
        is_subscribed=partial(account.is_subscribed, target),
        finished=finished,
    )
    # the client needs the answer before the first chunk
    account.clock.callLater(0, hosted.stream.context.commits.after, send, lambda _: send())
    info = hosted.stream.info()
    fields = {"stream": name, "state": info["state"], "client": client}
    _advise(request, "snapshot_create", name, fields)
    config = info["config"]
    if backup_format == FILES:
        # the client restores this configuration, and older servers restore nothing in memory
        config = {**config, "storage": "file"}
    return {"config": config, "state": info["state"]}


def _advise(request: ApiRequest, kind: str, stream: str, fields: dict[str, Any]) -> None:
    request.account.advisories.publish(kind, f"STREAM.{kind.upper()}.{stream}", fields)


def _log_failure(request: ApiRequest, kind: str, stream: str, error: str) -> None:
    """A client that has gone learns of no error, and cannot report it."""
    account = request.account
    if account.faults.admits((account.name, stream)):
        _log.warn(
            "Stream {account} > {stream}: a {kind} has failed: {error}",
            account=account.name,
            stream=stream,
            kind=kind,
            error=error,
        )


@dataclass(eq=False, repr=False)
class _RestoreRequest(JsonFields):
    go_name: ClassVar[str] = "JSApiStreamRestoreRequest"
    config: StreamConfig = f.always_there("config", StreamConfig)
    #: When the original of an existing copy was created. The answer says how far the copy goes.
    pubsub_original: int = f.moment("pubsub_original")
    #: whether an archive follows that updates the copy, see ``backups/updating.py``
    pubsub_update: bool = f.flag("pubsub_update")


def _restore(request: ApiRequest) -> Steps[dict[str, Any]]:
    from pubsub.jetstream.backups.receiving import Restore

    # ``state`` is ignored: the archive contains it, too
    body = request.read(_RestoreRequest, lenient=True)
    config = replace(body.config, name=body.config.name or request.names[0])
    if config.name != request.names[0]:
        raise ApiError(errors.STREAM_MISMATCH)
    check_file_name(config.name, errors.STREAM_NAME_CONTAINS_PATH_SEPARATORS)
    account, name, client = request.account, config.name, request.describe_requester()
    start = render_moment(account.now())

    def finished(result: str | ApiError) -> dict[str, Any]:
        fields = {"stream": name, "start": start, "end": render_moment(account.now())}
        _advise(
            request,
            "restore_complete",
            name,
            {**fields, "bytes": restore.received, "client": client},
        )
        kind = {"type": "io.nats.jetstream.api.v1.stream_create_response"}
        if isinstance(result, ApiError):
            _log_failure(
                request,
                "restore",
                name,
                result.to_json()["description"].removeprefix("restore failed: "),
            )
            return {**kind, "error": result.to_json()}
        info = describe_stream(account.find(name))
        # as in nats-server
        info.pop("domain", None)
        info.pop("cluster", None)
        return {**kind, **info}

    restore: Restore
    if body.pubsub_original or body.pubsub_update:
        from pubsub.jetstream.backups.updating import CopyUpdate, copied_through

        copied = copied_through(hosted := request.stream(), body.pubsub_original)
        if not body.pubsub_update:
            return {"deliver_subject": "", "pubsub_copied": copied}
        restore = CopyUpdate(account, hosted, body.pubsub_original, finished)
    else:
        restored = yield from check_restored(
            account, with_level(config), request.cluster, request.refreshes
        )
        restore = Restore(account, restored, finished)
    _advise(request, "restore_create", name, {"stream": name, "client": client})
    return {"deliver_subject": restore.subject}


ROWS = (
    Row("STREAM.SNAPSHOT.*", "stream_snapshot", _snapshot, Body.REQUIRED),
    Row(
        "STREAM.RESTORE.*",
        "stream_restore",
        _restore,
        Body.REQUIRED,
        {"deliver_subject": ""},
        restores_stream=True,
        is_of_catalog=True,
    ),
)

"""``pubsub-admin``: lists, verifies and repairs the streams in a store directory, imports those of
nats-server, forces new groups in a cluster, backs up and restores streams, moves them between
running systems, replays dead letters, and shows the permissions of a user."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from functools import partial

from pubsub.admin.terminal import AT_RISK, FAILED, WRONG, complain, print_line
from pubsub.errors import PubSubError, UsageError
from pubsub.store_interfaces import StoreFailed

__all__ = ["main"]

_PROGRAM = "pubsub-admin"

_QUORUM_ADVICE = (
    "Stop the surviving servers, and run this command with --dry-run on each. Then run it on the "
    "one with the highest term or, if equal, the highest index, and start that server first. "
    "If the failed servers can return with their disks, start them instead: that loses no data."
)
#: The help of the commands that can discard data ends with these texts.
_CAUTIONS = {
    "repair": "Run verify first to see which messages are lost. A repair needs free space for a "
    "copy of each corrupt stream. A corrupt replica is instead rebuilt from the other replicas at "
    "the next start.",
    "choose": "Use this command if a stream has permanently lost its quorum, or if its copies have "
    f"diverged. {AT_RISK}{_QUORUM_ADVICE}",
    "force": "Use this command if the meta group has permanently lost its quorum. "
    f"{AT_RISK}{_QUORUM_ADVICE}",
    "restore": "A stream that exists is replaced only if it has never had a message. PLACE is only "
    "read.",
    "move": "The source is not modified. An earlier copy on the target may be updated or replaced; "
    "review the plan with --dry-run.",
}
#: the flags of each side of a move that name files
_FILES = {
    "creds": "credentials file (user JWT and seed)",
    "nkey": "NKey seed file",
    "ca": "CA certificates for verifying the server",
    "cert": "TLS client certificate",
    "key": "private key of the client certificate",
}
_ORPHANS = {
    "--remove": "remove them; the server may be running",
    "--unknown-streams": "with --remove: also those of streams that this store does not have; "
    "refused if another store has uploaded to the archive, unless you add --take-over",
    "--take-over": "declare that no other copy of this store is in use, as after a restore",
}


def main(arguments: Sequence[str] | None = None) -> int:
    """The console script; returns the exit code."""
    options = _parser().parse_args(arguments)
    try:
        code: int = options.run(options)
    except UsageError as error:
        complain(str(error))
        return WRONG
    except (PubSubError, StoreFailed, OSError) as error:
        hint = "; add -c with the server's configuration file"
        complain(f"{error}{hint if 'encryption_key' in str(error) and not options.config else ''}")
        return FAILED
    except KeyboardInterrupt:
        complain("interrupted")
        return FAILED
    return code


def _parser() -> argparse.ArgumentParser:
    """The commands and their options."""
    parser = argparse.ArgumentParser(
        prog=_PROGRAM,
        description="Inspect, repair or convert the streams of a stopped server, "
        "back up and restore streams, move them between running systems, replay dead letters, "
        "or show a user's permissions.",
        epilog="Exit codes: 0 success, 1 the command failed, 2 invalid arguments, "
        "3 messages are corrupt or lost.",
    )
    commands = parser.add_subparsers(metavar="COMMAND", required=True)

    def new(name: str, text: str) -> argparse.ArgumentParser:
        return commands.add_parser(
            name, help=text, description=f"{text}.", epilog=_CAUTIONS.get(name)
        )

    def add(name: str, text: str) -> None:
        command = new(name, text)
        command.set_defaults(run=partial(_run_on_store, name))
        _add_offline(command, name)

    add("list", "List the streams")
    add("verify", "Check all messages for corruption (read-only)")
    text = "Drop corrupt messages from streams; keeps the original files in lost+found"
    add("repair", text)
    add("orphans", "List or remove the objects in the archive that no stream needs")
    add("import", "Import the streams of a stopped nats-server")
    add("export", "Export the streams to the store of a stopped nats-server")
    text = "Force this replica of a stream to be authoritative; may discard acknowledged messages"
    add("choose", text)
    text = "Force this server's stream catalog to be authoritative; may discard acknowledged data"
    add("force", text)
    text = "Copy the streams and consumers of an account between running systems"
    _add_move(new("move", text))
    _add_replay(new("replay", "Send dead letters back to their subjects"))
    _add_backup(new("backup", "Back up the streams of an account to a folder or to S3"))
    _add_backups(new("backups", "List or verify the runs of backup"))
    _add_restore(new("restore", "Restore streams from a run of backup"))
    _add_permissions(new("permissions", "Print what a configuration allows a user to do"))
    return parser


def _add_permissions(command: argparse.ArgumentParser) -> None:
    command.set_defaults(run=_permissions)
    text = "server configuration file"
    command.add_argument("-c", "--config", metavar="FILE", required=True, help=text)
    add = command.add_mutually_exclusive_group(required=True).add_argument
    add("user", metavar="USER", nargs="?", help="user name or public NKey")
    add("--claims", metavar="FILE", help="JSON file with the claims of an OIDC token")


def _permissions(options: argparse.Namespace) -> int:
    # only this command needs the authenticators
    from pubsub.admin.permissions import describe_permissions

    text = describe_permissions(options.config, options.user or "", options.claims or "")
    for line in text.splitlines():
        print_line(line)
    return 0


def _add_offline(command: argparse.ArgumentParser, name: str) -> None:
    """Add the arguments of a command that works on a store directory."""
    command.add_argument(
        "-c",
        "--config",
        metavar="FILE",
        default="",
        help="server configuration file, for store_dir and the encryption key",
    )
    if name == "choose":
        command.add_argument("account", metavar="ACCOUNT", help="account name, such as '$G'")
        command.add_argument("stream", metavar="STREAM", help="stream name")
    if name in ("import", "export"):
        command.add_argument(
            "theirs", metavar="NATS_STORE_DIR", nargs="?", help="store_dir of nats-server"
        )
    command.add_argument(
        "directory",
        metavar="DIR",
        nargs="?",
        default="",
        help="store_dir of this server (default: the one in FILE, or the server's default)",
    )
    if name == "list":
        command.add_argument("--json", action="store_true", help="print JSON")
    if name == "orphans":
        for flag, text in _ORPHANS.items():
            command.add_argument(flag, action="store_true", help=text)
    if name == "force":
        text = "also force all local replicas; unsafe if a stream has a quorum elsewhere"
        command.add_argument("--streams", action="store_true", help=text)
    if name in ("choose", "force"):
        text = "print this server's Raft term and index, and change nothing"
        command.add_argument("--dry-run", action="store_true", help=text)


def _add_move(command: argparse.ArgumentParser) -> None:
    command.set_defaults(run=_move, config="")
    _add_streams(command)
    modes = command.add_mutually_exclusive_group()
    for mode, text in (("dry-run", "only print the plan"), ("yes", "do not ask for confirmation")):
        modes.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, help=text)
    _add_changes(command, "source")
    text = "succeed even if a consumer will repeat messages that it has acknowledged"
    command.add_argument("--allow-redelivery", action="store_true", help=text)
    for side, title in (("from", "the source"), ("to", "the target")):
        text = f"Credentials can also be in PUBSUB_{side.upper()}_USER and _PASSWORD, or _TOKEN."
        add = command.add_argument_group(title, text).add_argument
        text = "comma-separated server URLs (one side can default to the nats CLI's settings)"
        add(f"--{side}", dest=f"{side}_url", metavar="URL", help=text)
        _add_login(add, f"--{side}-")


def _add_streams(command: argparse.ArgumentParser) -> None:
    text = "names or patterns of streams; KV_NAME for a bucket, OBJ_NAME for objects (default: all)"
    command.add_argument("streams", metavar="STREAM", nargs="*", help=text)


def _add_changes(command: argparse.ArgumentParser, origin: str) -> None:
    text = f"replica count on the target (default: same as the {origin})"
    command.add_argument("--replicas", type=int, metavar="N", choices=range(1, 6), help=text)
    text = "drop each stream's placement (cluster and tags)"
    command.add_argument("--no-placement", action="store_true", help=text)


def _changes(options: argparse.Namespace) -> dict[str, object]:
    changes: dict[str, object] = {"placement": None} if options.no_placement else {}
    if options.replicas:
        changes["num_replicas"] = options.replicas
    return changes


def _add_server(command: argparse.ArgumentParser) -> None:
    text = "Credentials can also be in PUBSUB_USER and PUBSUB_PASSWORD, or PUBSUB_TOKEN."
    add = command.add_argument_group("login", text).add_argument
    text = "comma-separated server URLs (default: the nats CLI's settings)"
    add("-s", "--server", dest="url", metavar="URL", help=text)
    _add_login(add, "--")


def _add_login(add: Callable[..., object], prefix: str) -> None:
    add(f"{prefix}context", metavar="NAME", help="nats CLI context")
    for name, text in _FILES.items():
        add(f"{prefix}{name}", metavar="FILE", default="", help=text)
    add(f"{prefix}tls-first", action="store_true", help="start TLS before INFO")
    add(f"{prefix}domain", metavar="NAME", default="", help="JetStream domain")


def _add_replay(command: argparse.ArgumentParser) -> None:
    command.set_defaults(run=_replay, config="")
    add = command.add_argument
    add("stream", metavar="STREAM", help="stream of dead letters; with --from-backup, the target")
    modes = command.add_mutually_exclusive_group()
    for mode, text in (("dry-run", "only count by reason"), ("yes", "do not ask for confirmation")):
        modes.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, help=text)
    add("--rate", type=float, metavar="N", help="jobs per second (default: no limit)")
    add = command.add_mutually_exclusive_group().add_argument
    add("--keep", action="store_true", help="do not remove the letters")
    add("--from-backup", metavar="PATH", help="republish the messages of a backup instead")
    add = command.add_argument_group(
        "selection", "A letter has to meet all conditions."
    ).add_argument
    add("--reason", metavar="TEXT", help="its reason contains this text")
    add("--subject", metavar="PATTERN", help="the subject of its job matches")
    add("--since", metavar="TIME", help="it was stored at or after an ISO 8601 time, or 2h ago")
    add("--until", metavar="TIME", help="it was stored at or before such a time")
    add("--seq", metavar="RANGE", help="its sequence is 7, 100-200 or 100-")
    _add_server(command)


def _add_place(command: argparse.ArgumentParser, flag: str) -> None:
    text = "a folder, or s3://BUCKET/PREFIX with boto3's usual credentials and endpoint"
    command.add_argument(flag, dest="place", metavar="PLACE", required=True, help=text)


def _add_backup(command: argparse.ArgumentParser) -> None:
    command.set_defaults(run=_backup, config="")
    _add_streams(command)
    _add_place(command, "--to")
    add = command.add_argument
    add("--every", metavar="TIME", help="run again at this interval, such as 1m (default: once)")
    add("--keep", metavar="TIME", help="delete older runs, such as after 7d (default: none)")
    text = "write the time of the last success for the node exporter's textfile collector"
    add("--metrics-file", metavar="FILE", default="", help=text)
    text = "with --every, serve that time to Prometheus"
    add("--metrics-listen", metavar="HOST:PORT", default="", help=text)
    _add_server(command)


def _add_backups(command: argparse.ArgumentParser) -> None:
    command.set_defaults(run=_backups, config="")
    _add_place(command, "--from")
    command.add_argument("--verify", action="store_true", help="read and check every piece")


def _add_restore(command: argparse.ArgumentParser) -> None:
    command.set_defaults(run=_restore, config="")
    _add_streams(command)
    _add_place(command, "--from")
    text = "take the last run at or before an ISO 8601 time, or 2h ago (default: the last run)"
    command.add_argument("--at", metavar="TIME", help=text)
    _add_changes(command, "backup")
    _add_server(command)


def _backup(options: argparse.Namespace) -> int:
    from pubsub.admin.backups.command import back_up

    return back_up(options)


def _backups(options: argparse.Namespace) -> int:
    from pubsub.admin.backups.command import list_runs

    return list_runs(options)


def _restore(options: argparse.Namespace) -> int:
    from pubsub.admin.backups.command import restore

    return restore(options, _changes(options))


def _replay(options: argparse.Namespace) -> int:
    from pubsub.admin.replay.command import replay

    return 0 if replay(options) else FAILED


def _move(options: argparse.Namespace) -> int:
    # the commands for a stopped server need no client
    from pubsub.admin.move.command import move
    from pubsub.admin.move.login import find_endpoints

    source, target = find_endpoints(vars(options))
    changes = _changes(options)
    mode, may_redeliver = options.mode or "", options.allow_redelivery
    return 0 if move(source, target, options.streams, changes, mode, may_redeliver) else FAILED


def _run_on_store(name: str, options: argparse.Namespace) -> int:
    from pubsub.admin.store_commands import COMMANDS

    return COMMANDS[name](options)

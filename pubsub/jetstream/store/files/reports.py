"""What is wrong with the files of a store, as far as no open stream reports it."""

from __future__ import annotations

from urllib.parse import unquote

from pubsub.jetstream.store.files.damage import CannotOpen, Decision, Fault, FileFindings, Finding
from pubsub.jetstream.store.files.directories import id_of
from pubsub.jetstream.store.files.disk import is_full
from pubsub.jetstream.store.files.manifest import Description, KnownStream, Manifest
from pubsub.store_interfaces import StoreProblem

__all__ = ["StoreReports"]


class StoreReports:
    """Logs faults, and keeps them for the operator.

    :ivar findings: the faults that are not logged yet.
    :ivar faults: those that are.
    :ivar problems: the streams that were not opened, and the damaged journals, by path.
    """

    def __init__(self, findings: FileFindings, manifest: Manifest) -> None:
        self.findings = findings
        self._manifest = manifest
        self.faults: list[Finding] = []
        self.problems: dict[str, StoreProblem] = {}
        #: the directories among them that only a full disk has kept closed
        self.short_of_space: set[str] = set()

    def log_findings(self) -> list[Finding]:
        """Log the new faults, and return them."""
        found = self.findings.take()
        for finding in found:
            finding.log()
        self.faults += found
        return found

    def keep_closed(self, directory: str, error: Exception) -> None:
        """Report a stream that cannot be opened."""
        if isinstance(error, CannotOpen):
            finding = error.finding
        else:
            finding = Finding(Fault.STREAM_UNREADABLE, directory, str(error))
        assert finding.fault.decision is Decision.KEEP_CLOSED
        finding.log()
        self.faults.append(finding)
        if isinstance(error, OSError) and is_full(error):
            self.short_of_space.add(directory)
        account, name = (unquote(each) for each in directory[:-17].split("/")[-2:])
        known = self._manifest.streams.get(id_of(directory))
        known = known or KnownStream(0, 0, 0, 0, Description(account, name, 0, b""))
        account, name = known.description[:2]
        if finding.fault is not Fault.STREAM_MISSING:
            description = known.description._replace(kept_closed=True)
            self._manifest.put(id_of(directory), known._replace(description=description))
        self.problems[directory] = StoreProblem(finding.text, account, name, unopened=True)

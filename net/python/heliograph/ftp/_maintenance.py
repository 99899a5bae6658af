"""What the server does beside its connections: it checks the cluster, releases held uploads, and writes metrics."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence

from .._shared.errors import HeliographError, UntrustedError
from .._shared.log import Reminder
from .._transport.transport import Transport, is_final
from ._admission import Admission
from ._camera import Camera
from ._config import Config, ConfigError
from ._metrics import Figures, MetricsFile
from ._preflight import check_camera

_RELEASE_SECONDS = 0.25
_METRICS_SECONDS = 0.5
#: For cameras that have failed, and for all.
_CHECK_SECONDS = 5.0
_CHECK_ALL_SECONDS = 60.0


class Maintenance:
    def __init__(self, config: Config, transport: Transport, cameras: Sequence[Camera], admission: Admission) -> None:
        """Raises `ConfigError` if the cluster answers, and refuses every camera."""
        self._config = config
        self._transport = transport
        self._cameras = cameras
        self._admission = admission
        self._reminders = {camera.name: Reminder() for camera in cameras}
        self._checked_at = time.monotonic()
        # If the cluster refuses only some cameras, or does not answer, the server starts, says so, and keeps asking.
        refusals = self._check(cameras)
        if len(refusals) == len(cameras):
            raise ConfigError(refusals[0])
        try:
            self._metrics = MetricsFile(config.metrics_file, "%s:%d" % config.listen)
            self._write_metrics()
        except OSError as error:
            raise ConfigError(f"[server] metrics_file: {error}") from None

    def start(self, stopped: threading.Event) -> None:
        # Each has a thread, since a slow disk or cluster must not hold up the others.
        for job, seconds, what in (
            (self._release, _RELEASE_SECONDS, "an upload with a temporary name is kept, and not sent yet"),
            (self._write_metrics, _METRICS_SECONDS, "the metrics are not written"),
            (self._check_due, _CHECK_SECONDS, "the cluster is not checked"),
        ):
            threading.Thread(target=_repeat, args=(job, seconds, what, stopped), name="heliograph-ftp", daemon=True).start()

    def _check_due(self) -> None:
        is_due = time.monotonic() - self._checked_at >= _CHECK_ALL_SECONDS
        if is_due:
            self._checked_at = time.monotonic()
        self._check([camera for camera in self._cameras if is_due or camera.handover.failure])

    def _check(self, cameras: Sequence[Camera]) -> list[str]:
        """Returns the refusals."""
        refusals = []
        outage: HeliographError | None = None
        for camera in cameras:
            failure = outage or check_camera(self._transport, camera.own)
            camera.handover.failure = str(failure) if failure else None
            reminder = self._reminders[camera.name]
            if failure is None:
                reminder.end(f"{camera.name}: the cluster has passed the check of its key and receivers")
            elif is_final(failure) or isinstance(failure, UntrustedError):
                refusals.append(f"the cluster refuses [camera {camera.name}]; check `to`, `key_file` and `nodes`: {failure}")
                reminder.warn(refusals[-1])
            else:
                if outage is None:
                    reminder.warn(f"the cluster does not answer at its HTTP ports (usually 7480), so it is checked later: {failure}")
                outage = failure
        return refusals

    def _release(self) -> None:
        failures = []
        for camera in self._cameras:
            try:
                camera.held.release_due()
            except (OSError, RuntimeError) as failure:
                failures.append(f"{camera.name}: {failure}")
        if failures:
            raise OSError("; ".join(failures))

    def _write_metrics(self) -> None:
        self._metrics.write({camera.name: self._figures(camera) for camera in self._cameras}, len(self._admission))

    def _figures(self, camera: Camera) -> Figures:
        spool = camera.handover.spool
        return Figures(
            uploads_total=camera.tally.uploads,
            last_upload_timestamp_seconds=camera.tally.last_upload,
            held_up=int(camera.handover.is_held_up),
            spool_files=len(spool),
            spool_bytes=spool.used_bytes,
            spool_limit_bytes=self._config.spool_bytes,
            spool_oldest_timestamp_seconds=int(spool.oldest_time()),
            spool_refused_files=spool.refused_count,
            refusals_total=camera.tally.refusals,
        )


def _repeat(job: Callable[[], None], seconds: float, what: str, stopped: threading.Event) -> None:
    reminder = Reminder()
    while not stopped.wait(seconds):
        try:
            job()
        except (MemoryError, OSError, RuntimeError) as failure:
            reminder.warn(f"{what}: {failure}")

"""The images that a worker has leased, and which of them still wait for its function."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Iterable, Sequence

from .job import Job
from .lease import Lease
from .session import PREFETCH_HOLD_MAX, renew_after


class Grant:
    """What one request has leased. One request renews it."""

    def __init__(self, lease: Lease, jobs: Sequence[Job], lease_ms: int) -> None:
        self.lease = lease
        self.jobs = jobs
        self.is_shared = jobs[0].lease is not lease
        self.has_run_out = False
        self.on_renewed(lease_ms)

    def on_renewed(self, lease_ms: int) -> None:
        self.renew_seconds = renew_after(lease_ms / 1000)
        self.renew_at = time.monotonic() + self.renew_seconds

    def is_open(self) -> bool:
        return any(job.lease.is_open for job in self.jobs)


class LeasedImages:
    """Threads share it. A waiting job is taken once: for the function, or to be given back."""

    def __init__(self) -> None:
        #: Replaced, never changed.
        self.grants: Sequence[Grant] = ()
        self.waiting_bytes = 0
        #: When the worker last came for images.
        self.wanted_at = time.monotonic()
        self._waiting: deque[Job] = deque()
        self._discarded: list[Lease] = []
        self._lock = threading.Lock()

    def waiting(self) -> int:
        return len(self._waiting)

    def stale(self) -> int:
        """How many jobs have waited long for their first call. Giving back fresh ones would make each failure cost their bytes."""
        leased_before = time.monotonic() - PREFETCH_HOLD_MAX
        with self._lock:
            return sum(job.leased_at < leased_before and not job.is_singled_out() for job in self._waiting)

    def add(self, grant: Grant) -> None:
        with self._lock:
            self.grants = [*self.grants, grant]
            if grant.is_shared:
                self._waiting.extend(grant.jobs)
                self.waiting_bytes += _bytes_of(grant.jobs)

    def forget_closed(self) -> None:
        with self._lock:
            self.grants = [grant for grant in self.grants if grant.is_open()]

    def take(self, count: int) -> list[Job]:
        """The first jobs. One whose batch has failed comes alone."""
        with self._lock:
            self.wanted_at = time.monotonic()
            if self._waiting and self._waiting[0].is_singled_out():
                count = 1
            jobs = [self._waiting.popleft() for _ in range(min(count, len(self._waiting)))]
            self.waiting_bytes -= _bytes_of(jobs)
            return jobs

    def put_back(self, jobs: Sequence[Job]) -> None:
        with self._lock:
            self.wanted_at = time.monotonic()
            self._waiting.extendleft(reversed(jobs))
            self.waiting_bytes += _bytes_of(jobs)

    def discard(self, jobs: Iterable[Job]) -> None:
        """These were taken, and will not run."""
        for job in jobs:
            job.is_fetching = False
            job.image._prefetched = None
            with self._lock:
                self._discarded.append(job.lease)

    def take_discarded(self) -> list[Lease]:
        """The leases of the jobs that will not run."""
        with self._lock:
            leases, self._discarded = self._discarded, []
        return leases

    def take_ahead(self) -> list[Lease]:
        """The leases of all waiting jobs."""
        with self._lock:
            jobs = [self._waiting.pop() for _ in range(len(self._waiting))]
            self.waiting_bytes -= _bytes_of(jobs)
        for job in jobs:
            job.is_fetching = False
            job.image._prefetched = None
        return [job.lease for job in jobs]


def _bytes_of(jobs: Sequence[Job]) -> int:
    return sum(job.image.bytes for job in jobs)

"""Renews a worker's leases in the background. Gives back the images of a hung call, and those that wait behind a slow one."""

from __future__ import annotations

import contextlib
import math
import time

from .._shared.errors import HeliographError
from .._shared.log import LOG
from .._transport.transport import Transport
from .._transport.outage import Outages
from .attempt import Attempts
from .lease import Lease, give_back
from .leased_images import Grant, LeasedImages
from .session import WorkerSession

_TICK_SECONDS = 0.1
_RETRY_SECONDS = 0.5
#: A renewal waits for an answer until the next one is due, but at least this long.
_SILENCE_SECONDS_MIN = 3.0


class Renewer:
    """It raises no error of the cluster: the worker meets a lasting one by itself."""

    def __init__(self, transport: Transport, outages: Outages, leased: LeasedImages, attempts: Attempts, session: WorkerSession) -> None:
        self._transport = transport
        self._outages = outages
        self._leased = leased
        self._attempts = attempts
        self._session = session
        self._returning: list[Lease] = []

    async def step(self) -> None:
        self._leased.forget_closed()
        # The rules may have changed, so a call is given up only after a last renewal.
        is_overdue = self._attempts.is_overdue() and not any(job.is_hung for job in self._attempts.running)
        for grant in self._leased.grants:
            if (is_overdue or time.monotonic() >= grant.renew_at) and any(job.lease.is_open and not job.is_hung for job in grant.jobs):
                await self._keep(grant)
        self._returning += [job.lease for job in self._attempts.take_hung()]
        self._returning += self._leased.take_discarded()
        call_time = time.monotonic() - self._leased.wanted_at
        if self._outages.is_stopped() or self._session.holds_too_long(self._leased.stale(), call_time):
            self._returning += self._leased.take_ahead()
        if self._returning:
            with contextlib.suppress(HeliographError):
                await give_back(self._transport.hurried(), self._returning)
                self._returning = []
        await self._transport.runtime.sleep(_RETRY_SECONDS if self._returning else _TICK_SECONDS)

    async def _keep(self, grant: Grant) -> None:
        try:
            await self._renew(self._transport.hurried(max(grant.renew_seconds, _SILENCE_SECONDS_MIN)), grant)
        except HeliographError as failure:
            grant.renew_at = time.monotonic() + min(grant.renew_seconds, _RETRY_SECONDS)
            if self._attempts.running:
                self._outages.on_failure(failure)

    async def _renew(self, transport: Transport, grant: Grant) -> None:
        answer = await grant.lease.renew(transport, is_waiting=grant.is_shared or not self._attempts.running)
        for job in grant.jobs:
            job.attempt_seconds = answer.get("attempt_ms", math.inf) / 1000
        if answer["is_over"]:
            grant.renew_at = time.monotonic() + grant.renew_seconds
        else:
            grant.on_renewed(answer["lease_ms"])
        running = [job for job in self._attempts.running if job in grant.jobs]
        if not running:
            return
        self._outages.on_answer()
        if answer["is_over"] and not grant.has_run_out and not self._attempts.is_overdue():
            grant.has_run_out = True
            LOG.warning("%s goes on, but its lease ran out: another worker may get the image, too", str(running[0]))

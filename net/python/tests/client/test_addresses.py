"""Both clients stay with their cluster, and leave slow and isolated nodes. Most of these scenarios are shared with other clients."""

import pytest
from clients.addresses import *  # noqa: F403
from clients.isolated_nodes import *  # noqa: F403
from clients.slow_nodes import *  # noqa: F403
from clients.stage import SHORT_PATIENCE
from harness.checks import equal, until
from heliograph.spool import waiting


@pytest.mark.parametrize("client", ["blocking"])  # Both have the same spool.
def test_spool_of_an_earlier_run_finds_its_cluster(stage):
    """Its frame continues an idempotency key, and is in doubt. The twin knows neither that nor the receiver."""
    first, second = stage.machines(stage.twin, stage.own)
    spool = stage.folder / "spool"
    client = stage.client([second], patience=SHORT_PATIENCE)
    client.order("spool", names=["sent"], spool=str(spool))
    until("the first frame", lambda: stage.arrived(stage.clusters.own) and not waiting(spool))
    second.hang()
    client.order("spool", names=["left"], spool=str(spool))
    until("a request that continues the key", lambda: b"/v1/images/after/" in second.heard)
    client.kill()
    second.serve(stage.own)
    stage.client([first, second]).sends(0, do="stream", spool=str(spool))
    equal(stage.arrived(stage.clusters.own), ["sent", "left"])

"""Each test has a cluster of its own, in namespaces with no way out."""

import pytest

from bottlenecks.site import CGROUPS, Site
from harness.isolation import Isolated
from harness.requirements import require, require_programs


@pytest.fixture
def site(helio, folder):
    require_programs(helio.with_name("bench"), "nsenter", "tc")
    require(all((CGROUPS / name / "tasks").exists() for name in ("cpu", "blkio")), "root, and cgroup v1 for cpu and blkio")
    with Isolated(Site, helio, folder) as site:
        yield site

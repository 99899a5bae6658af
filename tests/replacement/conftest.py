"""Each test has namespaces of its own, with a private /etc/hosts and no way out."""

import pytest

from harness.isolation import Isolated
from harness.requirements import require_programs, require_typescript
from replacement.network import Network


@pytest.fixture
def network(helio, folder):
    require_programs("curl", "mount", "openssl")
    with Isolated(Network, helio, folder) as network:
        yield network


@pytest.fixture
def typescript(folder):
    require_typescript(folder)

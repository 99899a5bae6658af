import pytest
from server import Server


@pytest.fixture
def server(cluster, tmp_path):
    with Server(cluster, tmp_path) as server:
        yield server
        print(server.log())
        assert "Traceback" not in server.log()

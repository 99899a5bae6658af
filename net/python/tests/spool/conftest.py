import pytest
from studio import Studio


def pytest_ignore_collect(collection_path, config):
    """Only a run of the slow tests needs OpenCV."""
    return True if collection_path.name == "test_filming.py" and "not slow" in config.option.markexpr else None


@pytest.fixture
def studio(cluster, tmp_path):
    with Studio(cluster, tmp_path / "studio") as studio:
        yield studio

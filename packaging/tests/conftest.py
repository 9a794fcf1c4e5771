import pytest
from home import Home


@pytest.fixture
def home(tmp_path):
    with Home(tmp_path / "home") as made:
        yield made

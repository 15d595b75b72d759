import pytest
from election import Election
from puppets import start_fixture  # noqa: F401
from servers import Site


@pytest.fixture
def site(tmp_path):
    site = Site(tmp_path)
    yield site
    site.close()


@pytest.fixture
def election(site):
    return Election(site, site.members(1, found=True))

"""The fixture `quorate`. pytest loads this module when the package is installed."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from . import Cluster


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "quorate(nodes, shards, etcd, tls, settings): options of the fixture quorate")


@pytest.fixture
def quorate(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster of three nodes. `@pytest.mark.quorate(...)` takes the options of `Cluster`."""
    marker = request.node.get_closest_marker("quorate")
    with Cluster(*marker.args, **marker.kwargs) if marker else Cluster() as cluster:
        yield cluster
        for node in cluster.nodes:
            # pytest shows these sections if the test has failed.
            if (log := Path(node.log_file)).exists():
                text = log.read_text("utf-8", "replace")
                request.node.add_report_section("teardown", f"log of node {node.id}", text)

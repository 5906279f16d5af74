import os
import time

import pytest

from switchyard_sdk import App
from switchyard_sdk._transport._http import Transport
from switchyard_sdk.values import Encryption


def pytest_configure():
    # The settings of whoever runs the tests would change what they see, and could send their calls to a real server.
    for name in list(os.environ):
        if name.startswith("SWITCHYARD_") and name != "SWITCHYARD_TEST_S3":
            del os.environ[name]


@pytest.fixture
def app(yard):
    return App()


@pytest.fixture(params=["plain", "encrypted"])
def codecs(request):
    return [Encryption("test:" + "A" * 43 + "=")] if request.param == "encrypted" else []


@pytest.fixture
def hide_feature(monkeypatch):
    """Let the server look like an older one to the apps that have not asked it yet."""
    describe = Transport.server_info

    def hide(feature):
        def without(*args):
            info = describe(*args)
            info.features.remove(feature)
            return info

        monkeypatch.setattr(Transport, "server_info", without)

    return hide


@pytest.fixture
def eventually():
    def wait(condition):
        deadline = time.monotonic() + 120
        while not (value := condition()):
            assert time.monotonic() < deadline, "the condition was never met"
            time.sleep(0.02)
        return value

    return wait

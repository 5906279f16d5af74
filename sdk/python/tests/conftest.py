import os
import time

import pytest

from switchyard_sdk import App


def pytest_configure():
    # The settings of whoever runs the tests would change what they see, and could send their calls to a real server.
    for name in list(os.environ):
        if name.startswith("SWITCHYARD_") and name != "SWITCHYARD_TEST_S3":
            del os.environ[name]


@pytest.fixture
def app(yard):
    return App()


@pytest.fixture
def eventually():
    def wait(condition):
        deadline = time.monotonic() + 120
        while not (value := condition()):
            assert time.monotonic() < deadline, "the condition was never met"
            time.sleep(0.02)
        return value

    return wait

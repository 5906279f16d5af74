import time

import pytest

from switchyard_sdk import App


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

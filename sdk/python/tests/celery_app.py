"""The Celery application of the tests. Its tasks leave their traces in the working directory."""

import ctypes
import os
import time
from pathlib import Path

from celery import Celery
from celery.exceptions import Reject


def make(address, directory, lease_time=30):
    app = Celery("shop", set_as_current=False)
    app.conf.update(
        broker_transport="switchyard_sdk.celery:Transport",
        broker_url=f"switchyard://{address}",
        broker_transport_options={"lease_time": lease_time},
        result_backend=f"file://{directory}",
        result_chord_retry_interval=0.1,
        task_acks_late=True,
        task_reject_on_worker_lost=True,
    )

    def note(name):
        with Path(directory, "runs").open("a") as file:
            file.write(f"{name}\n")

    @app.task(name="add", shared=False)
    def add(a, b):
        return a + b

    @app.task(name="total", shared=False)
    def total(numbers):
        return sum(numbers)

    @app.task(name="relay", shared=False)
    def relay(a, b):
        return add.delay(a, b).id

    @app.task(name="flaky", shared=False, bind=True)
    def flaky(self):
        if self.request.retries < 2:
            raise self.retry(countdown=0.05)
        return self.request.retries

    @app.task(name="gated", shared=False)
    def gated(name):
        note(name)
        while not Path(directory, "open").exists():
            time.sleep(0.02)
        return name

    @app.task(name="hog", shared=False)
    def hog(seconds):
        note("hog")
        ctypes.PyDLL(None).sleep(seconds)  # It holds the GIL.

    @app.task(name="reject", shared=False)
    def reject(requeue):
        raise Reject(requeue=requeue)

    @app.task(name="step", shared=False, bind=True, ignore_result=True)
    def step(self, n, retries):
        time.sleep(0.005)
        note(f"{n} {self.request.retries}")
        if self.request.retries < retries:
            raise self.retry(countdown=0.5)

    return app


if "SHOP_ADDRESS" in os.environ:
    app = make(os.environ["SHOP_ADDRESS"], Path.cwd(), float(os.environ["SHOP_LEASE_TIME"]))

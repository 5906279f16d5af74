"""All that the transport knows of Celery itself. Kombu can also be used without it."""

import importlib
import sys
from typing import Any

from .. import _strict
from .messages import Message

in_worker = False


def install() -> None:
    """A worker loads its transport just before it sends `worker_init`."""
    if "celery" in sys.modules:
        _celery("signals").worker_init.connect(_on_worker_init)


def apps() -> list[Any]:
    state = sys.modules.get("celery._state")  # Celery has no public list of them.
    return list(state._get_active_apps()) if state else []


def is_control(exchange: str) -> bool:
    return exchange.endswith(".pidbox")


def is_events(exchange: str) -> bool:
    return exchange == "celeryev" or any(app.configured and app.conf.event_exchange == exchange for app in apps())


def revoke(message: Message) -> bool:
    """Have the worker discard a task and record it as revoked. Return False if that is not possible."""
    if id := in_worker and message["headers"].get("id"):
        _celery("worker.state").revoked.add(id)
    return bool(id)


def _celery(module: str) -> Any:
    return importlib.import_module("celery." + module)


def _on_worker_init(sender: Any, **_: object) -> None:
    global in_worker
    with sender.app.connection_for_read() as connection:
        if connection.transport.driver_type != "switchyard":
            return
    in_worker = True
    if sys.modules["celery"].VERSION[:2] == (5, 6):  # Its revoke overwrites a result, and races with the failure.
        _strict.warn("with Celery 5.6, a group after a failed chord can end as REVOKED instead of FAILURE; use 5.7")
    # This is how a new worker learns what has been revoked.
    _celery("worker.consumer.mingle").Mingle.compatible_transports.add("switchyard")
    pool = _celery("concurrency").get_implementation(sender.pool_cls)
    if pool.is_green or issubclass(pool, _celery("concurrency.thread").TaskPool):
        _celery("signals").task_received.connect(_check_at_start)


def _check_at_start(sender: Any, request: Any, **_: object) -> None:
    """With threads and greenlets, Celery checks whether a task is revoked only before it waits for a free one."""
    accept = request.on_accepted

    def on_accepted(*args: object) -> None:
        del request.on_accepted
        if request.revoked():
            green = sender.pool.is_green
            raise sys.modules["greenlet"].GreenletExit if green else _celery("exceptions").TaskRevokedError(request.id)
        accept(*args)

    request.on_accepted = on_accepted

"""Kombu's operations on queues and messages. Exchanges and bindings live in the connection, not in the server."""

# Kombu is only partly typed.
# mypy: allow-untyped-calls

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator
from queue import Empty
from typing import Any

from kombu.transport import virtual

from .. import _wire
from .._http import retryable
from ..app import App
from ..errors import ServerError, SwitchyardError, Unavailable
from ..task import new_id
from ..worker.messages import Outcome
from . import config, messages
from .inbox import RELEASED, Inbox

_COMPLETED = Outcome(0, "completed")
_REQUEUED = Outcome(0, "failed", error=_wire.ErrorParts("Reject", "the worker has requeued the task"), delay=0)
_REJECTED = Outcome(0, "dead", error=_wire.ErrorParts("Reject", "the worker has rejected the task; see its log"))
_IDS = "switchyard_ids"


@contextlib.contextmanager
def recoverable() -> Iterator[None]:
    """Turn errors that may pass into the one that kombu retries. A refusal reaches the caller as it is."""
    try:
        yield
    except ServerError as error:
        if retryable(error):
            raise Unavailable(config.advice(error)) from error
        raise


class Channel(virtual.Channel):
    body_encoding: Any = None
    from_transport_options: Any = ("deadletter_queue",)

    def __init__(self, connection: Any, **kwargs: Any) -> None:
        super().__init__(connection, **kwargs)
        self._app: App = connection.app
        self._own_inbox: Inbox | None = None
        self._no_ack: dict[str, bool] = {}

    @property
    def inbox(self) -> Inbox | None:
        """After a fork, the leases are still the parent's."""
        inbox = self._own_inbox
        return inbox if inbox is not None and inbox.pid == os.getpid() else None

    def deliver(self) -> bool:
        """Pass one message to its consumer, if one waits and the prefetch limit allows."""
        if (inbox := self.inbox) is None or (held := inbox.take()) is None:
            return False
        if self._no_ack[held.queue]:
            inbox.settle(held.task.lease_token, _COMPLETED)
        self.connection._deliver(held.message, held.queue)
        return True

    def basic_publish(self, message: messages.Message, exchange: str, routing_key: str, **kwargs: Any) -> None:
        if exchange and self.typeof(exchange).type == "fanout":
            raise SwitchyardError(
                f"cannot send to the fanout exchange {exchange!r}: Switchyard has no broadcast, "
                "which revoke, inspect and other remote control need"
            )
        if "task" in message["headers"] and exchange and exchange not in self.connection.bound:
            self._bind_all(exchange)
        if "task" in message["headers"] and not self._lookup(exchange, routing_key):
            raise SwitchyardError(
                f"no queue is bound to exchange {exchange!r} with routing key {routing_key!r} in this process; "
                "list it in task_queues and send with `queue`"
            )
        super().basic_publish(message, exchange, routing_key, **kwargs)
        message["properties"].pop(_IDS, None)

    def basic_consume(self, queue: str, no_ack: bool, callback: Any, consumer_tag: str, **kwargs: Any) -> None:
        super().basic_consume(queue, no_ack, callback, consumer_tag, **kwargs)
        self._no_ack[queue] = no_ack
        self._open_inbox().consume(queue)

    def basic_cancel(self, consumer_tag: str) -> None:
        if (inbox := self.inbox) is not None and consumer_tag in self._tag_to_queue:
            inbox.cancel(self._tag_to_queue[consumer_tag])
        super().basic_cancel(consumer_tag)

    def basic_get(self, queue: str, no_ack: bool = False, **kwargs: Any) -> Any:
        message = super().basic_get(queue, no_ack, **kwargs)
        if message is not None and no_ack:
            self._settle(message.delivery_tag, _COMPLETED)
        return message

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        super().basic_qos(prefetch_size, prefetch_count, apply_global)
        if (inbox := self.inbox) is not None:
            inbox.limit(prefetch_count)

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        self.qos.ack(delivery_tag)
        self._settle(delivery_tag, _COMPLETED)

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        self.qos.ack(delivery_tag)
        self._settle(delivery_tag, _REQUEUED if requeue else _REJECTED)

    def queue_delete(self, queue: str, if_unused: bool = False, if_empty: bool = False, **kwargs: Any) -> None:
        if not (if_empty and self._size(queue)):
            with self._ignoring("QUEUE_NOT_FOUND"):
                self._app.queues.delete(queue, force=True)
            self.state.queue_bindings_delete(queue)

    def close(self) -> None:
        super().close()
        if (inbox := self.inbox) is not None:
            self._own_inbox = None
            inbox.close()

    def _bind_all(self, exchange: str) -> None:
        """A broker would know the bindings of all workers. Celery declares only the queue that it sends to."""
        state = sys.modules.get("celery._state")  # Celery has no public list of its apps.
        for app in list(state._get_active_apps()) if state else ():
            if self.connection.client.hostname not in str(app.conf.broker_write_url):
                continue
            for queue in list(app.amqp.queues.values()):
                if exchange in (getattr(bound.exchange, "name", None) for bound in (queue, *queue.bindings)):
                    queue(self).declare()
        self.connection.bound.add(exchange)

    def _put(self, queue: str, message: messages.Message, **kwargs: Any) -> None:
        # Kombu repeats a failed publish with the same properties. Keeping the ID there adds the task only once.
        id = message["properties"].setdefault(_IDS, {}).setdefault(queue, new_id())
        properties = {name: value for name, value in message["properties"].items() if name != _IDS}
        task = messages.to_task({**message, "properties": properties}, id, self.connection.options)
        with recoverable():
            self._app.client.adds(queue, "").add(task)

    def _get(self, queue: str, timeout: float | None = None) -> messages.Message:
        with recoverable():
            if held := self._open_inbox().get(queue):
                return held.message
        raise Empty

    def _restore(self, message: Any) -> None:
        self._settle(message.delivery_tag, RELEASED)

    def _purge(self, queue: str) -> int:
        with self._ignoring("QUEUE_NOT_FOUND"):
            return self._app.queues.purge(queue)
        return 0

    def _size(self, queue: str) -> int:
        # Every declaration asks, also with a key that may only add.
        with self._ignoring("QUEUE_NOT_FOUND", "ACCESS_DENIED"):
            return self._app.queues.describe(queue).counts.ready
        return 0

    def _has_queue(self, queue: str, **kwargs: Any) -> bool:
        with self._ignoring("QUEUE_NOT_FOUND"):
            return bool(self.state.queue_index.get(queue) or self._app.queues.describe(queue))
        return False

    def _open_inbox(self) -> Inbox:
        if (inbox := self.inbox) is None:
            http, lease_time = self._app.client.transport, self.connection.options.lease_time
            inbox = self._own_inbox = Inbox(http, lease_time, self.qos.prefetch_count, self.connection.bell.ring)
        return inbox

    def _settle(self, token: str, outcome: Outcome) -> None:
        if (inbox := self.inbox) is not None:
            inbox.settle(token, outcome)

    @contextlib.contextmanager
    def _ignoring(self, *reasons: str) -> Iterator[None]:
        try:
            with recoverable():
                yield
        except ServerError as error:
            if error.reason not in reasons:
                raise

"""Kombu's operations on queues and messages. Bindings live in the connection, except those of listeners."""

# Kombu is only partly typed.
# mypy: allow-untyped-calls

import contextlib
import os
from collections.abc import Iterator
from queue import Empty
from typing import Any

from kombu.transport import virtual
from kombu.transport.base import to_rabbitmq_queue_arguments

from .. import _strict, _wire
from .._execution.report import Outcome
from .._ids import new_id
from .._transport._http import retryable
from ..app import App
from ..errors import ServerError, SwitchyardError, Unavailable
from . import config, hooks, messages, names
from .broadcast import Binding, Post, reply_address
from .inbox import RELEASED, Inbox
from .listener import Listener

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


def _is_celerys(exchange: str) -> bool:
    return hooks.is_control(exchange) or hooks.is_events(exchange)


def _id(message: messages.Message, queue: str) -> str:
    """Kombu repeats a failed publish with the same properties. Keeping the ID there adds the task only once."""
    return str(message["properties"].setdefault(_IDS, {}).setdefault(queue, new_id()))


def _without_ids(message: messages.Message) -> messages.Message:
    return {**message, "properties": {name: value for name, value in message["properties"].items() if name != _IDS}}


class Channel(virtual.Channel):
    body_encoding: Any = None
    from_transport_options: Any = ("deadletter_queue",)

    def __init__(self, connection: Any, **kwargs: Any) -> None:
        super().__init__(connection, **kwargs)
        self._app: App = connection.app
        self._own_inbox: Inbox | None = None
        self._prefix: str = connection.options.prefix if connection.options.prefix_queues else ""
        self._consumed: dict[str, tuple[str, bool]] = {}
        """Kombu's name and `no_ack`, by the server's name of a queue."""
        self._listeners: dict[str, Listener] = {}

    @property
    def inbox(self) -> Inbox | None:
        """After a fork, the leases are still the parent's."""
        inbox = self._own_inbox
        return inbox if inbox is not None and inbox.pid == os.getpid() else None

    def deliver(self) -> bool:
        """Pass one message to its consumer, if one waits and the prefetch limit allows."""
        if (inbox := self.inbox) is None or (held := inbox.take()) is None:
            return False
        queue, no_ack = self._consumed[held.queue]
        if no_ack:
            inbox.settle(held.task.lease_token, _COMPLETED)
        self.connection._deliver(held.message, queue)
        return True

    def deliver_broadcast(self) -> bool:
        for queue, listener in self._listeners.items():
            if listener.waiting and listener.pid == os.getpid():
                self.connection._deliver(listener.waiting.popleft(), queue)
                return True
        return False

    def basic_publish(self, message: messages.Message, exchange: str, routing_key: str, **kwargs: Any) -> None:
        if "task" in message["headers"] and exchange and exchange not in self.connection.bound:
            self._bind_all(exchange)
        if exchange and (self._is_fanout(exchange) or ("task" not in message["headers"] and _is_celerys(exchange))):
            self._broadcast(message, exchange, routing_key)
            return
        if "task" in message["headers"] and not self._lookup(exchange, routing_key):
            raise SwitchyardError(
                f"no queue is bound to exchange {exchange!r} with routing key {routing_key!r} in this process; "
                "list it in task_queues and send with `queue`"
            )
        super().basic_publish(message, exchange, routing_key, **kwargs)
        message["properties"].pop(_IDS, None)

    def basic_consume(self, queue: str, no_ack: bool, callback: Any, consumer_tag: str, **kwargs: Any) -> None:
        super().basic_consume(queue, no_ack, callback, consumer_tag, **kwargs)
        if queue not in self._listeners and (bindings := self._broadcasts_of(queue)):
            self._listen(queue, bindings)
        if self._is_stored(queue):
            self._consumed[self._name(queue)] = queue, no_ack
            self._open_inbox().consume(self._name(queue))

    def basic_cancel(self, consumer_tag: str) -> None:
        if queue := self._tag_to_queue.get(consumer_tag):
            if listener := self._listeners.pop(queue, None):
                listener.close()
            if (inbox := self.inbox) is not None:
                inbox.cancel(self._name(queue))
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

    def prepare_queue_arguments(self, arguments: Any, **kwargs: Any) -> Any:
        return to_rabbitmq_queue_arguments(arguments, **kwargs)

    def queue_delete(self, queue: str, if_unused: bool = False, if_empty: bool = False, **kwargs: Any) -> None:
        if if_empty and self._size(queue):
            return
        if self._is_stored(queue):
            with self._ignoring("QUEUE_NOT_FOUND"):
                self._app.queues.delete(self._name(queue), force=True)
        for exchange, routing_key, arguments in list(self.state.queue_bindings(queue)):
            self.queue_unbind(queue, exchange, routing_key, arguments)
        self.state.queue_bindings_delete(queue)
        self.connection.transient.discard(queue)

    def close(self) -> None:
        super().close()
        if (inbox := self.inbox) is not None:
            self._own_inbox = None
            inbox.close()

    def _name(self, queue: str) -> str:
        return names.queue(self._prefix, queue)

    def _is_fanout(self, exchange: str) -> bool:
        return bool(self.typeof(exchange).type == "fanout")

    def _broadcasts_of(self, queue: str) -> list[Binding]:
        """Return those bindings of a queue that need a listener."""
        return [
            Binding(exchange, "#" if self._is_fanout(exchange) else routing_key)
            for exchange, routing_key, _ in self.state.queue_bindings(queue)
            if _is_celerys(exchange) or (self._is_fanout(exchange) and queue in self.connection.transient)
        ]

    def _is_stored(self, queue: str) -> bool:
        """Return whether it is a queue of the server's too."""
        return not 0 < len(self._broadcasts_of(queue)) == len(self.state.queue_index[queue])

    def _is_reply(self, exchange: str) -> bool:
        return hooks.is_control(exchange) and not self._is_fanout(exchange)

    def _listen(self, queue: str, bindings: list[Binding]) -> None:
        address = "listener-" + os.urandom(12).hex()
        if self._is_reply(bindings[0].exchange):
            address = reply_address(*bindings[0])
            bindings = []
        with self._optional_in_worker():
            self._listeners[queue] = Listener(self.connection.broadcast, address, bindings, self.connection.bell.ring)

    def _broadcast(self, message: messages.Message, exchange: str, routing_key: str) -> None:
        self._inplace_augment_message(message, exchange, routing_key)
        copy = _without_ids(message)
        copy["properties"]["delivery_tag"] = _id(message, "")
        broadcast = self.connection.broadcast
        post = Post(exchange, routing_key or "", copy)
        if hooks.is_control(exchange):
            with self._optional_in_worker():
                if self._is_reply(exchange):
                    broadcast.reply(post)
                else:
                    broadcast.command(post)
        elif hooks.is_events(exchange):
            broadcast.send_event(post)
        else:
            with recoverable():
                broadcast.send([post])
            for queue in {queue for _, _, queue in self.get_table(exchange)} - self.connection.transient:
                self._put(queue, message)
        del message["properties"][_IDS]

    @contextlib.contextmanager
    def _optional_in_worker(self) -> Iterator[None]:
        try:
            with recoverable():
                yield
        except ServerError as error:
            if retryable(error) or not hooks.in_worker:
                raise
            self.connection.broadcast.warn(error)

    def _new_queue(self, queue: str, **kwargs: Any) -> None:
        if kwargs.get("auto_delete") or kwargs.get("exclusive"):
            self.connection.transient.add(queue)
        elif ignored := sorted(set(kwargs.get("arguments") or ()) - {"x-max-priority"}):
            _strict.warn(f"Switchyard ignores {', '.join(ignored)} of queue {queue}; see `switchyard queue update`")

    def _bind_all(self, exchange: str) -> None:
        """A broker would know the bindings of all workers. Celery declares only the queue that it sends to."""
        for app in hooks.apps():
            if self.connection.client.hostname not in str(app.conf.broker_write_url):
                continue
            for queue in list(app.amqp.queues.values()):
                if exchange in (getattr(bound.exchange, "name", None) for bound in (queue, *queue.bindings)):
                    queue(self).declare()
        self.connection.bound.add(exchange)

    def _put(self, queue: str, message: messages.Message, **kwargs: Any) -> None:
        task = messages.to_task(_without_ids(message), _id(message, queue), self.connection.options)
        with recoverable():
            self._app.client.adds(self._name(queue), "").add(task)

    def _get(self, queue: str, timeout: float | None = None) -> messages.Message:
        with recoverable():
            if held := self._open_inbox().get(self._name(queue)):
                return held.message
        raise Empty

    def _restore(self, message: Any) -> None:
        self._settle(message.delivery_tag, RELEASED)

    def _purge(self, queue: str) -> int:
        with self._ignoring("QUEUE_NOT_FOUND"):
            return self._app.queues.purge(self._name(queue))
        return 0

    def _size(self, queue: str) -> int:
        if hooks.is_control(queue):
            return 0
        # Every declaration asks, also with a key that may only add.
        with self._ignoring("QUEUE_NOT_FOUND", "ACCESS_DENIED"):
            return self._app.queues.describe(self._name(queue)).counts.ready
        return 0

    def _has_queue(self, queue: str, **kwargs: Any) -> bool:
        with self._ignoring("QUEUE_NOT_FOUND"):
            return bool(self.state.queue_index.get(queue) or self._app.queues.describe(self._name(queue)))
        return False

    def _open_inbox(self) -> Inbox:
        if (inbox := self.inbox) is None:
            http = self._app.client.transport
            options = self.connection.options
            inbox = self._own_inbox = Inbox(http, options, self.qos.prefetch_count, self.connection.bell.ring)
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

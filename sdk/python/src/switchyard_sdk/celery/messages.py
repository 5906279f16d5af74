"""Turns a kombu message into a task, and back. The body is the payload, and the rest travels in one header."""

# Kombu is only partly typed.
# mypy: allow-untyped-calls

import base64
import contextlib
import uuid
import zlib
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

import msgspec
from kombu.utils import json

from .. import _wire
from .config import Options

Message = dict[str, Any]

_ENVELOPE = "kombu"
_MAX_ENVELOPE = 12_000  # A server allows 16 KiB of headers by default. A larger envelope becomes the payload.
_MAX_PAYLOAD = 1 << 20  # The default limit of a server. A larger body is compressed.
_IN_PAYLOAD = "payload"
_EARLIEST_ZONE = timezone(timedelta(hours=14))


def to_task(message: Message, id: str, options: Options) -> bytes:
    headers = message["headers"]
    properties = message["properties"]
    band = min(max(int(properties.get("priority") or 0), 0), 9) // 2
    task: dict[str, Any] = {
        "id": id,
        "kind": str(headers.get("task") or "message"),
        "priority": 1 + band if options.priority_order == "redis" else 5 - band,
        **_content(message),
    }
    if "task" in headers:
        # It cannot be our ID, since retry() sends it again.
        task["headers"]["celery-id"] = str(headers.get("id", ""))
        if headers.get("eta"):
            task["runAt"] = _run_at(headers["eta"])
    elif properties.get("expiration"):  # An expired task of Celery's must reach a worker, which records it as revoked.
        task["timeToLive"] = _wire.duration(max(int(properties["expiration"]), 1) / 1000)
    return _wire.encode(task)


def to_copy(message: Message, address: str, lifetime: float) -> bytes:
    """Return a broadcast's task for one listener. If the publish is repeated, the ID is the same."""
    id = uuid.uuid5(uuid.UUID(message["properties"]["delivery_tag"]), address)
    task = {"id": id, "kind": address, "maxAttempts": 1, "timeToLive": _wire.duration(lifetime)}
    return _wire.encode(task | _content(message))


def from_task(task: _wire.Leased) -> Message | None:
    """Return None for a task that this transport has not added."""
    try:
        envelope = task.headers[_ENVELOPE]
        body = bytes(task.data())
        message: Message = json.loads(body if envelope == _IN_PAYLOAD else envelope)
        message["body"] = base64.b64decode(message["body"]) if envelope == _IN_PAYLOAD else body
        message["properties"]["delivery_tag"] = task.lease_token
        message["properties"]["delivery_info"]["redelivered"] = task.attempt > 1
    except KeyError, TypeError, ValueError:
        return None
    return message


def _content(message: Message) -> dict[str, Any]:
    envelope = dict(message)
    body = envelope.pop("body") or b""
    body = body.encode() if isinstance(body, str) else bytes(body)
    if len(body) > _MAX_PAYLOAD and not message["headers"].get("compression"):
        body = zlib.compress(body)
        envelope["headers"] = {**message["headers"], "compression": "application/x-gzip"}
    if len(text := json.dumps(envelope, separators=(",", ":"))) > _MAX_ENVELOPE:
        whole = json.dumps({**envelope, "body": base64.b64encode(body).decode()})
        return {"headers": {_ENVELOPE: _IN_PAYLOAD}, "text": whole}
    if message["content-type"] == "application/json":
        with contextlib.suppress(ValueError, msgspec.DecodeError):  # It is compressed, or has a NaN.
            return {"headers": {_ENVELOPE: text}, "json": msgspec.json.decode(body.decode(), type=msgspec.Raw)}
    return {"headers": {_ENVELOPE: text}, "payload": body}


def _run_at(eta: str) -> datetime:
    # Only the worker knows the zone of a time that has none. It holds a task that arrives early.
    moment = datetime.fromisoformat(eta)
    return moment.replace(tzinfo=moment.tzinfo or _EARLIEST_ZONE).astimezone(UTC)

"""Reads `broker_url`, `broker_use_ssl` and `broker_transport_options`."""

from __future__ import annotations

import functools
from typing import Annotated, Any, Literal
from urllib.parse import unquote, urlsplit

import msgspec

from ..app import App
from ..errors import InvalidArguments, ServerError

SCHEMES = ("switchyard", "switchyards")

_SETTINGS = ("api_key", "api_key_file", "ca", "client_cert", "client_key", "request_timeout", "follow_hints")
_SSL = {"ca_certs": "ca", "certfile": "client_cert", "keyfile": "client_key"}

# Celery opens many connections. Those of one process share their sockets and their requests.
_app = functools.lru_cache(16)(App)


class Options(msgspec.Struct, frozen=True):
    lease_time: Annotated[float, msgspec.Meta(ge=0.1, le=7200)] = 30
    priority_order: Literal["redis", "rabbitmq"] = "redis"


def options_of(connection: Any) -> Options:
    """Unknown options are ignored, because kombu keeps its own among them."""
    try:
        return msgspec.convert(connection.transport_options, Options, strict=False)
    except msgspec.ValidationError as error:
        raise InvalidArguments(f"broker_transport_options: {error}") from None


def app_of(connection: Any) -> App:
    """Return a client for all the URLs. The first one gives the key and the namespace."""
    urls = [_parts(url, bool(connection.ssl)) for url in connection.alt or [connection.hostname]]
    settings: dict[str, Any] = {"address": ",".join(url["address"] for url in urls)}
    if isinstance(connection.ssl, dict):
        given = {name.removeprefix("ssl_"): value for name, value in connection.ssl.items()}
        settings |= {ours: given[theirs] for theirs, ours in _SSL.items() if given.get(theirs)}
    settings |= {name: value for name, value in connection.transport_options.items() if name in _SETTINGS}
    return _app(**urls[0] | settings)


def advice(error: ServerError) -> str:
    """Return the message, naming Celery's settings in place of the SDK's."""
    return error.message.replace("SWITCHYARD_ADDRESS", "broker_url").replace("needs https://", "needs switchyards://")


def _parts(text: str | None, tls: bool) -> dict[str, str]:
    try:
        url = urlsplit((text or "").strip())
        host, port = url.hostname, url.port or 7480
    except ValueError:
        host = None
    if not host or url.scheme not in SCHEMES or url.query or url.fragment or (url.username and not url.password):
        raise InvalidArguments(
            "broker_url must be switchyard://[:KEY@]HOST[:PORT][/NAMESPACE], or switchyards://… for TLS; "
            "separate several URLs with `;`"
        )
    scheme = "https://" if tls or url.scheme == "switchyards" else ""
    return {
        "address": f"{scheme}[{host}]:{port}" if ":" in host else f"{scheme}{host}:{port}",
        "namespace": unquote(url.path.strip("/")),
        "api_key": unquote(url.password or ""),
    }

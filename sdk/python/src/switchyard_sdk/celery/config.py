"""Reads `broker_url`, `broker_use_ssl` and `broker_transport_options`."""

import functools
import itertools
import ssl
from typing import Annotated, Any, Literal
from urllib.parse import unquote, urlsplit

import msgspec

from ..app import App
from ..errors import InvalidArguments, ServerError
from . import names

SCHEMES = ("switchyard", "switchyards")

_SETTINGS = ("api_key", "api_key_file", "ca", "client_cert", "client_key", "request_timeout", "follow_hints")
_SSL = {"ca_certs": "ca", "certfile": "client_cert", "keyfile": "client_key"}
# Kombu honours these itself, or they ask for what is always so.
_KOMBU = ("max_retries", "interval_start", "interval_step", "interval_max", "connect_retries_timeout", "retry_errors")
_HONOURED = (*_KOMBU, "errback", "callback", "deadletter_queue", "confirm_publish", "fanout_prefix", "fanout_patterns")
_PREFIXES = ("global_keyprefix", "queue_name_prefix")
_INSTEAD = {
    **dict.fromkeys(_PREFIXES, "apps that differ only in it run each other's tasks, unless you set prefix_queues"),
    "visibility_timeout": "leases are renewed, and lease_time says how soon the tasks of a dead worker come back",
    "socket_timeout": "use request_timeout",
    "priority_steps": "there are always five priorities",
    "queue_order_strategy": "it can be round_robin, priority or sorted",
}

# Celery opens many connections. Those of one process share their sockets and their requests.
_app = functools.lru_cache(16)(App)


class Options(msgspec.Struct, frozen=True):
    lease_time: Annotated[float, msgspec.Meta(ge=0.1, le=7200)] = 30
    priority_order: Literal["redis", "rabbitmq"] = "redis"
    queue_order_strategy: Any = "round_robin"
    global_keyprefix: Any = ""
    queue_name_prefix: Any = ""
    prefix_queues: bool = False

    @property
    def prefix(self) -> str:
        return names.prefix(f"{self.global_keyprefix or ''}{self.queue_name_prefix or ''}")


def options_of(connection: Any) -> Options:
    try:
        return msgspec.convert(connection.transport_options, Options, strict=False)
    except msgspec.ValidationError as error:
        raise InvalidArguments(f"broker_transport_options: {error}") from None


def ignored(connection: Any, options: Options) -> list[str]:
    """Return a warning for each setting that has no effect."""
    honoured = {*_SETTINGS, *_HONOURED, *Options.__struct_fields__}
    if options.prefix and not options.prefix_queues:
        honoured -= set(_PREFIXES)
    if options.queue_order_strategy not in ("round_robin", "priority", "sorted"):
        honoured.remove("queue_order_strategy")
    found = [
        f"{name} in broker_transport_options" + (f": {_INSTEAD[name]}" if name in _INSTEAD else "")
        for name in connection.transport_options
        if name not in honoured
    ]
    for name, value in connection.ssl.items() if isinstance(connection.ssl, dict) else ():
        short = name.removeprefix("ssl_")
        if short not in _SSL and (short, value) != ("cert_reqs", ssl.CERT_REQUIRED):
            found.append(f"{name} in broker_use_ssl")
    others = {
        "broker_login_method": connection.login_method,
        "broker_user": connection.userid,
        "broker_password": connection.password,
        "broker_vhost": connection.virtual_host not in (None, "", "/"),
        "broker_port": connection.port,
        "broker_failover_strategy": connection.failover_strategy not in (None, itertools.cycle),
    }
    return ["Switchyard ignores " + text for text in (*found, *filter(others.get, others))]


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
        host = url.hostname
        port = url.port or 7480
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

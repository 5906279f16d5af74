"""The same add through each HTTP library that the SDK could use."""

import functools
import http.client
import os
from collections.abc import Callable

ADDRESS = os.environ["SWITCHYARD_ADDRESS"]
PATH = "/v1/namespaces/default/queues/q/tasks:add"
BODY = b'{"tasks":[{"kind":"k","json":"%b"}]}' % (b"x" * 256)


@functools.cache
def sender(library: str) -> Callable[[], object]:
    url = f"http://{ADDRESS}{PATH}"
    if library == "httpx":
        import httpx

        return functools.partial(httpx.Client(trust_env=False).post, url, content=BODY)
    if library == "urllib3":
        import urllib3

        return functools.partial(urllib3.PoolManager().request, "POST", url, body=BODY)
    if library == "switchyard_sdk":
        from switchyard_sdk import App

        return functools.partial(App().client.transport.request, "POST", PATH, BODY)
    connection = http.client.HTTPConnection(ADDRESS)

    def send() -> bytes:
        connection.request("POST", PATH, BODY)
        return connection.getresponse().read()

    return send


def add() -> None:
    sender(os.environ["BENCH_LIBRARY"])()

"""A web application that has used the SDK before its server forks."""

from collections.abc import Iterable
from wsgiref.types import StartResponse, WSGIEnvironment

from .handlers import echo

echo.add("before the fork").result()


def application(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
    result: str = echo.add(environ["QUERY_STRING"]).result()
    start_response("200 OK", [])
    return [result.encode()]

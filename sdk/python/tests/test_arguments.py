import dataclasses
import math
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal, TypedDict

import pydantic
import pytest

from switchyard_sdk import App, InvalidArguments, ResultUnavailable, TaskFailed


@dataclasses.dataclass
class Line:
    cents: int
    tags: list[str] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class RushLine(Line):
    fee: int = 5


@dataclasses.dataclass
class Link:
    url: str

    def __post_init__(self):
        self.url = "https://" + self.url


class Address(TypedDict):
    city: str


class User(pydantic.BaseModel):
    age: Annotated[int, pydantic.Field(ge=0)]
    mail: str = pydantic.Field("", alias="eMail")
    friends: list[str] = []


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


def echo_of(app, annotation):
    def echo(value):
        return value

    echo.__annotations__ = {"value": annotation, "return": annotation}
    return app.task(echo)


@pytest.mark.parametrize(
    ("annotation", "value", "written"),
    [
        (Line, Line(5, ["a"]), b'{"cents":5,"tags":["a"]}'),
        (Address, {"city": "Łódź"}, '{"city":"Łódź"}'.encode()),
        (list[User], [User(age=3, eMail="a@b")], b'[{"age":3,"eMail":"a@b","friends":[]}]'),
        (datetime, datetime(2026, 1, 2, tzinfo=UTC), b'"2026-01-02T00:00:00Z"'),
        (Decimal, Decimal("0.10"), b'"0.10"'),
        (bytes, b"\xff\0", b'"/wA="'),
        (Path, Path("a/b"), b'"a/b"'),
        (int | None, None, b"null"),
        (tuple[int, str], (1, "a"), b'[1,"a"]'),
    ],
)
def test_values_keep_their_types_both_ways(app, yard, annotation, value, written):
    prepared = echo_of(app, annotation).prepare(value)
    handle = prepared.add()
    yard.drain()
    assert prepared.payload == b'{"value":%b}' % written
    assert handle.result() == value


@pytest.mark.parametrize(
    ("annotation", "value", "field"),
    [
        (int, "5", "$.value"),
        (int, True, "$.value"),
        (float, math.nan, "JSON has no nan"),
        (Literal["a"], "b", "$.value"),
        (list[Line], [Line(1), Line("2")], "$.value[1].cents"),
        (list[Line], [Line(1, [object()])], "$.value[0].tags[0]"),
        (Address, {}, "city"),
        (User, {"age": -1}, "$.value.age"),
        (pydantic.PositiveInt, 0, "$.value"),
        (str, "\ud800", "$.value"),
        (str, b"ab", "`bytes` would arrive as `str` - at `$.value`"),
        (Any, datetime.now(UTC), "`datetime` would arrive as `str`"),
        (Line, RushLine(1), "`RushLine` would arrive as `Line`"),
        (pydantic.SecretStr, pydantic.SecretStr("secret"), "would not arrive as it is"),
        (Link, Link("a"), "$.value.url"),
        (bytes, "abcd", "`str` would arrive as `bytes`"),
        (list[float | None], [1, math.inf], "JSON has no inf - at `$.value[1]`"),
        (Line, {"cents": 1, "tgas": []}, "$.value.tgas"),
        (Login, Login(password="secret"), "$.value.password"),
    ],
)
def test_an_argument_that_does_not_fit_is_named(annotation, value, field):
    with pytest.raises(InvalidArguments) as raised:
        echo_of(App(), annotation).add(value)
    assert field in str(raised.value)


@pytest.mark.parametrize(
    ("args", "kwargs", "problem"),
    [((), {}, "`a`"), ((1, 2), {}, "too many"), ((1,), {"a": 1}, "multiple values"), ((1,), {"c": 1}, "'c'")],
)
def test_arguments_are_bound_as_in_a_call(args, kwargs, problem):
    @App().task
    def task(a: int, *, b: int = 0): ...

    with pytest.raises(InvalidArguments, match=problem):
        task.add(*args, **kwargs)


@pytest.mark.parametrize(
    ("annotation", "sent", "received"),
    [
        (Line, {"cents": 1, "tags": None, "new": 1}, Line(1)),
        (User, {"age": 1, "friends": None}, User(age=1)),
        (dict[str, list[int]], {"a": None}, {"a": []}),
        (int, str(2**60), 2**60),
    ],
)
def test_what_other_languages_write_is_accepted(app, yard, annotation, sent, received):
    echo = echo_of(app, annotation)
    handle = app.remote(kind="echo")(lambda value: None).add(sent)
    yard.drain()
    assert echo.handle(handle.id).result() == received


def test_a_payload_that_does_not_fit_is_dead_at_once(app, yard):
    echo_of(app, Line)
    handle = app.remote(kind="echo")(lambda value: None).add({"cents": "many"})
    assert [a.verdict for a in yard.drain(allow_dead=True)] == ["dead"]
    with pytest.raises(TaskFailed, match=r"InvalidPayload.*\$\.value\.cents"):
        handle.result()


@pytest.mark.parametrize(
    ("result", "error"), [(5, "InvalidResult"), (None, "InvalidResult"), ("x" * 2**21, "ResultTooLarge")], ids=range(3)
)
def test_a_result_that_does_not_fit_is_dead_at_once(app, yard, result, error):
    @app.task
    def task() -> str:
        return result

    task.add()
    assert [a.error.type for a in yard.drain(allow_dead=True)] == [error]


def test_a_caller_checks_the_result_too(app, yard):
    handle = echo_of(app, str).add("text")
    yard.drain()
    with pytest.raises(ResultUnavailable, match="Expected `int`"):
        echo_of(App(), int).handle(handle.id).result()


def test_functions_that_cannot_be_tasks_fail_at_import():
    app = App()
    app.task(kind="taken")(lambda: None)
    for declare, problem in [
        (lambda: app.task(lambda *args: None), "by name"),
        (lambda: app.task(lambda: (yield)), "generator"),
        (lambda: app.task(kind="taken")(lambda: None), "is taken"),
        (lambda: app.task(pool="async")(lambda: None), "pool must be"),
        (lambda: app.task(max_retries=3)(lambda: None), "use `max_attempts`"),
    ]:
        with pytest.raises(TypeError, match=problem):
            declare()

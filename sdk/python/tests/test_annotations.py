"""Annotations as users write them: evaluated lazily, or as strings after `from __future__ import annotations`."""

import importlib.util
import inspect
import pkgutil
import sys
import textwrap
from datetime import date
from types import FunctionType

import pytest

import switchyard_sdk
from switchyard_sdk import InvalidArguments, _strict

PRELUDE = """
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING, ReadOnly, TypedDict
from switchyard_sdk import BatchItem, current_job

if TYPE_CHECKING:
    import decimal
    from decimal import Decimal
"""

DAY = date(2030, 1, 2)


@pytest.fixture(params=["", "from __future__ import annotations"], ids=["lazy", "strings"])
def load(request, app, tmp_path, monkeypatch):
    def load(source):
        path = tmp_path / "users_tasks.py"
        path.write_text(request.param + PRELUDE + textwrap.dedent(source))
        spec = importlib.util.spec_from_file_location(path.stem, path)
        module = importlib.util.module_from_spec(spec)
        module.app = app
        monkeypatch.setitem(sys.modules, path.stem, module)
        spec.loader.exec_module(module)
        return module

    _strict.warn.cache_clear()
    return load


def result(yard, handle):
    yard.drain()
    return handle.result(0)


@pytest.mark.parametrize("unknown", ["Decimal", "decimal.Decimal", "list[Decimal]", "Decimal | None"])
def test_only_the_arguments_with_unknown_types_are_plain_json(load, yard, caplog, unknown):
    tasks = load(f"""
        @app.task
        def bill(amount: {unknown}, day: date) -> tuple[str, date]:
            return repr(amount), day
    """)
    assert result(yard, tasks.bill.add([1], DAY)) == ("[1]", DAY)
    assert "bill: `amount` must be plain JSON" in caplog.text
    with pytest.raises(InvalidArguments, match="day"):
        tasks.bill.add([1], 2)


def test_a_wrapped_generic_function_can_name_unknown_types(load, yard, caplog):
    tasks = load("""
        import functools

        def logged(fn):
            return functools.wraps(fn)(lambda *args, **kwargs: fn(*args, **kwargs))

        @app.task
        @logged
        def pair[T](amount: Decimal, value: T, day: date) -> Decimal:
            return [amount, value, day.year]
    """)
    assert result(yard, tasks.pair.add(1, "a", DAY)) == [1, "a", 2030]
    assert "`value`" not in caplog.text


def test_a_batch_handler_can_name_unknown_types(load, yard):
    tasks = load("""
        @app.batch_task
        def double(items: Sequence[BatchItem[Decimal]]) -> list[Decimal]:
            return [2 * item.payload for item in items]
    """)
    assert result(yard, tasks.double.add(2)) == 4


def test_a_step_can_name_unknown_types(load, yard):
    tasks = load("""
        def due(amount: Decimal) -> date:
            return date(2030, 1, amount)

        def total() -> Decimal:
            return 5

        @app.task
        def bill() -> int:
            steps = current_job().steps
            return steps.run("due", due, 2).day + steps.run("total", total)
    """)
    assert result(yard, tasks.bill.add()) == 7


def test_a_type_can_be_defined_after_its_task(load, yard):
    tasks = load("""
        @app.task
        def echo(line: Line) -> Line:
            return line

        @dataclass
        class Line:
            day: date
    """)
    assert result(yard, tasks.echo.add(tasks.Line(DAY))) == tasks.Line(DAY)


def test_a_lazy_import_can_lead_back_to_the_module_of_the_task(load, yard, tmp_path, monkeypatch, request):
    (tmp_path / "users_models.py").write_text("from users_tasks import echo\nfrom datetime import date as Day")
    monkeypatch.syspath_prepend(tmp_path)
    request.addfinalizer(lambda: sys.modules.pop("users_models", None))
    tasks = load("""
        lazy from users_models import Day

        @app.task
        def echo(day: Day) -> Day:
            return day
    """)
    assert result(yard, tasks.echo.add(DAY)) == DAY


@pytest.mark.parametrize(
    ("annotation", "sent", "received"),
    [
        ("Users", "[User(age=1)]", "[User(age=1)]"),
        ("Many[User]", "[User(age=1)]", "[User(age=1)]"),
        ("Many[date]", "iter([date.min])", "[date.min]"),
        ("Swapped[date, str]", "{'a': date.min}", "{'a': date.min}"),
        ("Same[date]", "date.min", "date.min"),
        ("Either", "date.min", "date.min"),
        ("Either | None", "'soon'", "'soon'"),
        ("Tree", "[User(age=1), [User(age=2)]]", "[User(age=1), [User(age=2)]]"),
    ],
)
def test_an_alias_means_what_it_stands_for(load, yard, annotation, sent, received):
    tasks = load(f"""
        import pydantic

        class User(pydantic.BaseModel):
            age: int

        type Users = list[User]
        type Many[T] = Iterable[T]
        type Swapped[V, K] = dict[K, V]
        type Same[T] = T
        type Either = str | date
        type Tree = User | list[Tree]

        @app.task
        def check(value: {annotation}) -> bool:
            return value == {received}

        handle = check.add({sent})
    """)
    assert result(yard, tasks.handle) is True


def test_a_batch_handler_can_use_aliases(load, yard):
    tasks = load("""
        type Item[T] = BatchItem[T]
        type Items = Sequence[Item[date]]
        type Outcome = date | Exception
        type Outcomes = list[Outcome]

        @app.batch_task
        def first(items: Items) -> Outcomes | None:
            return [item.payload.replace(day=1) for item in items]
    """)
    assert result(yard, tasks.first.add(DAY)) == date(2030, 1, 1)


@pytest.mark.filterwarnings("ignore:.*ReadOnly")
def test_null_is_an_empty_list_behind_an_alias_and_in_a_read_only_field(load):
    tasks = load("""
        import pydantic

        type Tags = list[pydantic.StrictStr]

        class Post(TypedDict):
            tags: ReadOnly[Tags]

        @app.task
        def publish(post: Post) -> None: ...
    """)
    assert tasks.publish.signature.decode(b'{"post": {"tags": null}}') == {"post": {"tags": []}}


def test_the_signatures_of_the_sdk_can_be_inspected():
    """`mock.create_autospec` and `help` evaluate them, so a module with imports for type checkers needs strings."""
    for found in pkgutil.walk_packages(switchyard_sdk.__path__, "switchyard_sdk."):
        if "__main__" in found.name or ".migrations" in found.name:
            continue
        module = importlib.import_module(found.name)
        inspect.get_annotations(module)
        for thing in list(vars(module).values()):
            if issubclass(type(thing), type | FunctionType) and thing.__module__ == found.name:
                inspect.get_annotations(thing)
                for member in filter(inspect.isfunction, vars(thing).values()):
                    inspect.signature(member)

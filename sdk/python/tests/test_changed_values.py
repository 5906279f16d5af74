"""Values that are accepted although they change, and subclasses outside of arguments."""

import dataclasses
import math
from collections import deque
from datetime import UTC, date, datetime
from pathlib import Path
from typing import Any, NamedTuple, TypedDict
from uuid import UUID

import msgspec
import pytest
from test_arguments import echo_of
from test_values import Patch, Plan, carried, sub

from switchyard_sdk import App, _strict, current_job
from switchyard_sdk._json import _values

ID = UUID(int=1)
PATCH = Patch(name="a", email="b")
NOON = datetime(2027, 1, 1, 12, tzinfo=UTC)


class Point(NamedTuple):
    x: int


class Named(TypedDict):
    name: str


@dataclasses.dataclass
class Box:
    part: set


class Record(msgspec.Struct):
    part: set


@pytest.fixture(autouse=True)
def forget_warnings():
    _strict.warn.cache_clear()


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize(
    ("annotation", "sent"),
    [
        (set, {ID, "a", 1}),
        (set, [ID]),
        (set, {math.inf}),
        (tuple, {ID}),
        (frozenset, frozenset({Plan.PRO})),
        (set[tuple], {(1, Path("a"))}),
        (set[frozenset], {frozenset({ID, NOON, "a", "b"})}),
        (dict[str, list[set]], {"a": [{NOON}]}),
        (dict[Plan, Any], {"pro": ID}),
        (tuple[deque, Patch], ([ID], PATCH)),
        (tuple[set, Patch], ({ID}, PATCH)),
        (Box, {"part": {ID}}),
        (Record, {"part": {ID}}),
        (dict, {"at": Point(1)}),
        (Named, {"name": "a", "age": 1}),
    ],
)
def test_a_change_inside_an_argument_or_result_warns_and_is_accepted(caplog, annotation, sent, strict):
    task = echo_of(App(strict=strict), annotation)
    task.prepare(sent)
    task.signature.codecs[1].encode(sent)
    assert [message.partition(":")[0] for message in caplog.messages] == ["echo", "the result of echo"]


@pytest.mark.parametrize(
    ("annotation", "sent"),
    [
        (set[UUID], {ID}),
        (set[UUID], [str(ID), ID]),
        (set, [12, 21, "a", None, True]),
        (dict[int, list[int]], {"1": (1, 2)}),
        (list[datetime], (sub(datetime)(2027, 1, 1),)),
        (Point, (1,)),
    ],
)
def test_a_conversion_that_the_annotation_asks_for_does_not_warn(caplog, annotation, sent):
    carried(annotation, sent)
    assert not caplog.messages


def test_steps_checkpoints_and_signals_warn_of_changes(yard, app, caplog):
    def members() -> set:
        return {ID}

    @app.task
    def run() -> None:
        current_job().save_checkpoint({"mean": math.nan})
        current_job().steps.run("members", members)

    run.add().signal("limits", {math.inf})
    yard.drain()
    assert "a signal: inf arrives" in caplog.text
    assert "the checkpoint of run: nan arrives" in caplog.text
    assert "members: `UUID` arrives" in caplog.text


def test_options_and_names_take_subclasses(yard, app):
    text, moment = sub(str)("a"), sub(datetime).now(UTC)

    @app.task
    def run() -> int:
        current_job().progress(sub(float)(0.5))
        return current_job().steps.run(text, lambda: 1)

    handle = run.using(run_at=moment, key=text, headers={text: text}, priority=sub(int)(2)).add()
    handle.signal(text)
    app.schedule("daily", run.prepare(), every=86400, start_at=moment)
    yard.drain()
    assert handle.result() == 1


@pytest.mark.parametrize("base", [date, datetime])
def test_a_time_travels_while_its_class_is_replaced_as_by_freezegun(monkeypatch, base):
    fake = sub(base)
    monkeypatch.setattr(_values, base.__name__, fake)
    assert carried(base, fake(2027, 1, 1)) == base(2027, 1, 1)

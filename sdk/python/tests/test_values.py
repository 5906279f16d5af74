import dataclasses
import enum
import random
import uuid
from collections import OrderedDict
from collections.abc import Iterable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal
from zoneinfo import ZoneInfo

import pydantic
import pytest
from test_arguments import Line, echo_of

from switchyard_sdk import App, InvalidArguments, _strict


class Plan(enum.Enum):
    PRO = "pro"


class Patch(pydantic.BaseModel):
    name: str | None = None
    email: str | None = None


class Cat(pydantic.BaseModel):
    tag: Literal["cat"] = "cat"
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)
    toys: list[str] = []
    name: str = ""


def sub(base):
    return type("Sub", (base,), {})


def carried(annotation, value, strict=True):
    return echo_of(App(strict=strict), annotation).prepare(value).args["value"]


def some_time(r):
    year, month, day = r.choice([(2027, 10, 31), (2027, 3, 28), (1890, 1, 1), (r.randint(2, 9998), 6, 1)])
    zone = ZoneInfo(r.choice(["Europe/Berlin", "Australia/Lord_Howe", "Africa/Monrovia", "UTC"]))
    return r.choice([datetime, sub(datetime)])(
        year, month, day, 2, 30, 0, r.randrange(10**6), zone, fold=r.randrange(2)
    )


def some_value(r, depth):
    """Return an annotation and a value that fits it."""
    if depth == 0:
        base, args = r.choice(
            [
                (str, ["".join(r.choices('a"\\\0é😀', k=5))]),
                (int, [r.randint(-(2**70), 2**70) >> r.randrange(70)]),
                (float, [r.uniform(-1, 1) * 10 ** r.randint(-300, 300)]),
                (Decimal, [f"{r.randint(-999, 999)}.10"]),
                (uuid.UUID, [r.randbytes(16).hex()]),
                (date, [r.randint(1, 9999), 2, 28]),
                (timedelta, [r.randint(-9, 9), 5, 7]),
                (bytes, [b"ab"]),
            ]
        )
        made = base, r.choice([base, sub(base)])(*args)
        return r.choice([made, made, (datetime, some_time(r)), (Plan, Plan.PRO), (Path, Path("a/b"))])
    inner, value = some_value(r, depth - 1)
    box = dataclasses.make_dataclass("Box", [("part", inner)])
    return r.choice(
        [
            (list[inner], sub(list)([value, value])),
            (tuple[int, inner], (1, value)),
            (dict[int, inner], OrderedDict({7: value})),
            (dict[str, inner], {sub(str)("key"): value}),
            (inner | None, value),
            (box, box(value)),
        ]
    )


def canonical(value):
    if isinstance(value, datetime):
        return value.astimezone(UTC)
    if dataclasses.is_dataclass(value):
        return type(value), canonical(vars(value))
    if isinstance(value, dict):
        return {key: canonical(part) for key, part in value.items()}
    return [canonical(part) for part in value] if isinstance(value, list | tuple) else value


@pytest.mark.parametrize("beside", [(int, 1), (Patch, Patch(name="a", email="b"))], ids=["msgspec", "pydantic"])
def test_an_annotated_value_arrives_as_it_was_sent(beside):
    for seed in range(300):
        annotation, value = some_value(random.Random(seed), seed % 4)
        task = echo_of(App(strict=True), tuple[annotation, beside[0]])
        result = task.signature.codecs[1]
        for got in task.prepare((value, beside[1])).args["value"], result.decode(result.encode((value, beside[1]))):
            assert canonical(got[0]) == canonical(value), f"seed {seed}"


def test_a_value_without_an_annotation_arrives_as_it_was_sent_or_is_refused():
    refused = 0
    for seed in range(500):
        _, value = some_value(random.Random(seed), seed % 4)
        try:
            assert canonical(carried(Any, value)) == canonical(value), f"seed {seed}"
        except InvalidArguments:
            refused += 1
    assert 0 < refused < 500


@pytest.mark.parametrize(
    ("annotation", "sent", "got"),
    [
        (str | uuid.UUID, uuid.UUID(int=1), uuid.UUID(int=1)),
        (str | uuid.UUID | None, "a" * 32, "a" * 32),
        (list[date | datetime], [date(2027, 1, 1)], [date(2027, 1, 1)]),
        (Iterable[int], iter([1, 2]), [1, 2]),
        (object, {"a": [1]}, {"a": [1]}),
        ("OnlyForTypeCheckers[int]", [1], [1]),
        (Line, sub(Line)(1), Line(1)),
    ],
)
def test_ordinary_annotations_work(annotation, sent, got):
    assert carried(annotation, sent) == got


@pytest.mark.parametrize(
    ("annotation", "sent", "got"),
    [
        (Any, Plan.PRO, "pro"),
        (str | Decimal, "1.5", Decimal("1.5")),
        (float, 2**53 + 1, 2.0**53),
        (time, time(3, tzinfo=ZoneInfo("Europe/Berlin")), time(3)),
        (dict, {7: "a"}, {"7": "a"}),
        (list, [Line(1)], [{"cents": 1, "tags": []}]),
    ],
)
def test_a_loose_annotation_warns_or_in_strict_mode_refuses(caplog, annotation, sent, got):
    _strict.warn.cache_clear()
    assert carried(annotation, sent, strict=False) == got
    assert "arrives" in caplog.text
    with pytest.raises(InvalidArguments, match="arrives"):
        carried(annotation, sent)


def test_unset_fields_stay_unset_in_strict_mode(caplog):
    assert carried(Patch, Patch(name="Ann"), strict=False).model_fields_set == {"name", "email"}
    assert "unset fields of `Patch`" in caplog.text
    assert carried(Patch, Patch(name="Ann")).model_fields_set == {"name"}
    cat = Cat()
    cat.toys.append("ball")
    assert carried(Cat, cat).model_dump(exclude_unset=True) == {"tag": "cat", "id": cat.id, "toys": ["ball"]}
    assert cat.model_fields_set == set()

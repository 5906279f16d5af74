"""A stored field that the code no longer reads is reported, and nothing else is."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, TypedDict
from uuid import UUID, uuid4

import msgspec
import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field, computed_field, model_validator

from switchyard_sdk import App, BatchItem, InvalidArguments, current_job
from switchyard_sdk._codec import Codec


class Old(BaseModel):
    allow_training: bool = True


class New(BaseModel):
    training_allowed: bool = True


class Aliased(BaseModel):
    training_allowed: bool = Field(True, validation_alias=AliasChoices("training_allowed", "allow_training"))
    inner: New | None = Field(None, validation_alias=AliasPath("deep", 0))


class AliasOnly(BaseModel):
    allow_training: bool = Field(True, validation_alias="other")


class Migrated(New):
    @model_validator(mode="before")
    @classmethod
    def migrate(cls, data):
        return {"training_allowed": bool(data.get("allow_training", True))}


class Extras(BaseModel, extra="allow"):
    pass


class Generated(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    at: datetime | None = None
    hidden: Any = Field(None, exclude=True)

    @computed_field
    def double(self) -> int:
        return 2


class Inverted(BaseModel):
    may_train: bool = True

    @computed_field
    def allow_training(self) -> bool:
        return self.may_train


class Cat(BaseModel):
    kind: Literal["cat"]
    lives: int = 9


class Dog(BaseModel):
    kind: Literal["dog"]


@dataclass(frozen=True)
class Point:
    x: int = 0


@dataclass
class Box[T]:
    items: list[T] = field(default_factory=list)


class Keys(TypedDict, total=False):
    by_mail: dict[str, Point]


class Tagged(msgspec.Struct, tag=True, rename="camel", omit_defaults=True):
    top_left: Point | None = None
    size: int = 0


NO = {"allow_training": False}


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize(
    ("annotation", "stored", "paths"),
    [
        (New, NO, ["allow_training"]),
        (list[New | None], [None, {}, NO, NO], ["*.allow_training"]),
        (dict[str, New], {"ann": NO}, ["*.allow_training"]),
        (New, {"ann@example.com": 1, "x" * 65: 1}, ["*"]),
        (Old, NO, []),
        (Aliased, NO, []),
        (Aliased, {"deep": [NO]}, ["deep.*.allow_training"]),
        (AliasOnly, NO, ["allow_training"]),
        (Migrated, NO, []),
        (Migrated, {"allow_training": True, "gone": 1}, ["gone"]),
        (Extras, {"any": {"thing": 1}}, []),
        (Generated, {"at": "2027-01-01T00:00:00.000+00:00", "hidden": {"a": 1}, "double": 2}, []),
        (Generated, {"double": 3}, []),
        (Generated, {"id": "01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10", "double": 3}, ["double"]),
        (Inverted, NO, ["allow_training"]),
        (Inverted, {"may_train": False, "allow_training": False}, []),
        (Generated, {"gone": None}, ["gone"]),
        (list[Cat | Dog], [{"kind": "cat", "lives": 1}, {"kind": "dog", "lives": 1}], ["*.lives"]),
        (frozenset[Point], [{"x": n, "y": 1} for n in range(500)], ["*.y"]),
        (frozenset[Point], [{"x": n} for n in range(500)], []),
        (Box[Point], {"items": [{"x": 1, "y": 2}]}, ["items.*.y"]),
        (Keys, {"by_mail": {"ann": {"y": 1}}, "gone": []}, ["by_mail.*.y", "gone"]),
        (Tagged, {"type": "Tagged", "size": 0, "topLeft": {"y": 1}, "top_left": 1}, ["topLeft.y", "top_left"]),
        (Point | Keys, {"x": 1, "y": 2}, ["y"]),
        (dict[str, Any], {"a": {"b": 1}}, []),
    ],
)
def test_the_fields_that_a_type_drops_are_found(annotation, stored, paths, strict):
    assert Codec(annotation, strict=strict).dropped(json.dumps(stored).encode()) == paths


def test_a_validator_that_accepts_a_value_only_once_does_not_fail_it(caplog):
    used = set()

    class Token(BaseModel):
        id: int

        @model_validator(mode="after")
        def use(self):
            assert self.id not in used
            used.add(self.id)
            return self

    codec = Codec(Token, kind="redeem")
    codec.decode(b'{"id": 1}')
    assert codec.dropped(b'{"id": 1}') == []
    assert "cannot search a value of redeem" in caplog.text


def deploy(model, place, codecs, **policy):
    """Return a task that gets a customer's "no" from one place, and then sleeps."""
    app = App(strict=True, value_codecs=codecs, **policy)

    def look_up() -> model:
        return model(**dict.fromkeys(model.model_fields, False))

    child = app.task(look_up)

    @app.task
    def run(given: model | None) -> bool:
        steps = current_job().steps
        consent = {
            "payload": lambda: given,
            "step": lambda: steps.run("consent", look_up),
            "child": lambda: steps.gather("consent", [child.prepare(), child.prepare()])[0],
            "signal": lambda: steps.receive("consent", model),
            "message": lambda: steps.next_message("consent", "consent", model).value,
        }[place]()
        steps.receive("go")
        return any(dict(consent).values())

    return run


def sleeping(yard, old, place):
    no = Old(allow_training=False)
    handle = old.add(no if place == "payload" else None)
    if place in ("signal", "message"):
        (handle.signal if place == "signal" else handle.send)("consent", no)
    yard.drain(old.app)
    handle.signal("go")
    return handle


PLACES = "payload", "step", "child", "signal", "message"


@pytest.mark.parametrize("place", PLACES)
def test_a_dropped_field_gives_one_warning_on_the_task(yard, codecs, place, caplog):
    handle = sleeping(yard, deploy(Old, place, codecs), place)
    yard.drain(deploy(New, place, codecs).app)
    [warning] = handle.info().run.worker_warnings
    assert "allow_training" in warning
    assert caplog.messages == [warning]
    assert handle.result(0) is True


@pytest.mark.parametrize("place", PLACES)
def test_a_dropped_field_can_fail_the_attempt_until_a_rollback(yard, codecs, place):
    old = deploy(Old, place, codecs, dropped_fields="fail")
    handle = sleeping(yard, old, place)
    attempt, *_ = yard.drain(deploy(New, place, codecs, dropped_fields="fail").app, skip_delays=False)
    assert attempt.verdict == "failed"
    assert attempt.error.type.endswith("InvalidArguments" if place == "payload" else "InvalidStep")
    assert "allow_training" in attempt.error.message
    yard.drain(old.app)
    assert handle.result(0) is False


def test_a_dropped_field_can_be_ignored(yard, caplog):
    handle = sleeping(yard, deploy(Old, "step", []), "step")
    yard.drain(deploy(New, "step", [], dropped_fields="ignore").app)
    assert not handle.info().run.worker_warnings
    assert not caplog.messages


def test_tasks_without_a_journal_share_one_line_in_the_log(yard, app, caplog):
    @app.task
    def save(consent: New) -> None: ...

    for _ in range(3):
        App().remote(kind="save")(lambda consent: None).add(NO)
    yard.drain(app)
    [warning] = caplog.messages
    assert "consent.allow_training" in warning


def test_a_task_can_ask_to_fail(yard, app):
    @app.batch_task(dropped_fields="fail", max_attempts=1)
    def save(items: Sequence[BatchItem[New]]) -> None: ...

    @app.task(dropped_fields="fail", max_attempts=1)
    def count(n: int) -> None: ...

    sender = App().batch_task(kind="save", max_attempts=1)(lambda items: None)
    handles = [sender.add(NO), sender.add({}), App().remote(kind="count", max_attempts=1)(lambda n, m: None).add(1, 2)]
    yard.drain(app, allow_dead=True)
    assert [handle.info().state for handle in handles] == ["dead", "completed", "dead"]


def test_an_error_names_a_missing_field_but_no_key_of_a_map(yard, codecs):
    app = App(value_codecs=codecs)

    @app.task
    def adopt(cats: dict[str, Cat]) -> None: ...

    handle = App(value_codecs=codecs).remote(kind="adopt")(lambda cats: None).add({"ann": {}})
    yard.drain(app, allow_dead=True)
    assert ("$.cats.*.kind" if codecs else "$.cats.ann.kind") in handle.info().last_error


def test_a_misplaced_or_unknown_policy_is_refused(app):
    with pytest.raises(InvalidArguments, match="dropped_fields"):
        App(dropped_fields=True)
    with pytest.raises(InvalidArguments, match="dropped_fields"):
        app.task(dropped_fields="error")(lambda: None)
    with pytest.raises(InvalidArguments, match=r"belongs on @app\.task"):
        app.task(lambda: None).using(dropped_fields="fail")

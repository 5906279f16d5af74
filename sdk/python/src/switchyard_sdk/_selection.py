"""Which tasks an erasure takes. A condition that has come out empty by mistake must not select everybody's."""

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any, TypedDict
from uuid import UUID

from . import _rules
from .errors import InvalidArguments

_STATES = "ready delayed retrying held leased dead completed cancelled expired moved superseded"


class ErasureSelection(TypedDict, total=False):
    """The conditions of an erasure. A task must meet all of them, and there must be one besides `queues`."""

    fairness_key: str
    key: str
    headers: Mapping[str, str]
    """It needs the right `payloads`."""
    ids: Iterable[str | UUID]
    """At most 1,000."""
    queues: Iterable[str]
    """By default all of the namespace."""
    states: Iterable[str]
    """By default all, the ended ones too."""
    kinds: Iterable[str]
    added_after: datetime
    added_before: datetime
    error_contains: str
    payload_contains: str
    """It needs the right `payloads`, and never matches an encrypted or offloaded payload."""
    step: str
    no_children: bool


def _text(value: object) -> str:
    text: str = _rules.text(value)
    if not text:
        raise ValueError("it must not be empty")
    return text


def _id(value: object) -> str:
    return str(value) if isinstance(value, UUID) else _text(value)


def _several(rule: _rules.Rule) -> _rules.Rule:
    def check(value: Any) -> list[Any]:
        items = [value] if isinstance(value, str | UUID) else list(value)
        if not items:
            raise ValueError("it must not be empty")
        return [rule(item) for item in items]

    return check


def _headers(value: object) -> dict[str, str]:
    if not isinstance(value, Mapping) or not value:
        raise ValueError("expected a dict with at least one header")
    return {_text(name): _text(text) for name, text in value.items()}


_RULES: dict[str, _rules.Rule] = {
    **dict.fromkeys(("fairness_key", "key", "error_contains", "payload_contains", "step"), _text),
    **dict.fromkeys(("added_after", "added_before"), _rules.moment),
    **dict.fromkeys(("queues", "kinds"), _several(_text)),
    "ids": _several(_id),
    "states": _several(_rules.choice("TASK_STATE_", *_STATES.split())),
    "headers": _headers,
    "no_children": _rules.flag,
}


def render(selection: ErasureSelection) -> dict[str, Any]:
    """Return the fields of the request."""
    conditions = _rules.render(selection, _RULES)
    for name, value in selection.items():
        if value is None:
            raise InvalidArguments(f"option `{name}` is None; leave it out if it is not to limit the erasure")
    if conditions.get("no_children") is False:
        del conditions["no_children"]
    request = {name: conditions.pop(name) for name in ("ids", "queues") if name in conditions}
    if not conditions and "ids" not in request:
        raise InvalidArguments("an erasure needs `ids`, or a condition such as `fairness_key`")
    return request | {"filter": conditions}

"""Checks of options, which return them as the server takes them."""

import math
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any
lazy import difflib

from . import _wire
from .errors import InvalidArguments

Rule = Callable[[Any], Any]


def exactly(*kinds: type) -> Rule:
    def check(value: object) -> object:
        if not isinstance(value, kinds) or (isinstance(value, bool) and bool not in kinds):
            raise TypeError(f"expected {' or '.join(k.__name__ for k in kinds)}, got {type(value).__name__}")
        if isinstance(value, float) and not math.isfinite(value):
            raise ValueError(f"expected a finite number, got {value}")
        if isinstance(value, str):
            value.encode()  # Refuses lone surrogates.
        return value

    return check


text = exactly(str)
integer = exactly(int)
number = exactly(int, float)
flag = exactly(bool)


def duration(value: object) -> str:
    return _wire.duration(exactly(int, float, timedelta)(value))


def positive(value: object) -> str:
    written = duration(value)
    if float(written[:-1]) <= 0:
        raise ValueError("it must be above 0; leave it out for the default")
    return written


def delay(value: object) -> str:
    written = duration(value)
    return "0s" if written.startswith("-") else written


def moment(value: object) -> datetime:
    checked: datetime = exactly(datetime)(value)
    if checked.utcoffset() is None:
        raise ValueError("the time has no zone; use datetime.now(UTC) or .astimezone()")
    return checked.astimezone(UTC)


def cost(value: object) -> dict[str, float]:
    if not isinstance(value, Mapping):
        raise TypeError(f'expected amounts by the names of rates, such as {{"tokens": 2000}}, got {value!r}')
    for name, amount in value.items():
        if isinstance(amount, bool) or not isinstance(amount, int | float) or not 0 <= amount < math.inf:
            raise ValueError(f"the amount of {name!r} must be a number from 0 on, not {amount!r}")
    return {text(name): amount for name, amount in value.items()}


def choice(prefix: str, *names: str) -> Rule:
    def check(value: object) -> str:
        if value not in names:
            raise ValueError(f"expected one of {', '.join(names)}, got {value!r}")
        return prefix + str(value).upper()

    return check


START: dict[str, Rule] = {"delay": delay, "run_at": moment}

# What people who come from Celery type.
_OTHER_NAMES = {"countdown": "delay", "eta": "run_at", "expires": "time_to_live", "max_retries": "max_attempts"}
_OTHER_NAMES |= {"time_limit": "timeout", "soft_time_limit": "timeout", "task_id": "id", "name": "kind"}
_OTHER_NAMES |= {"bind": "current_job()", "retry_backoff": "retry", "autoretry_for": "max_attempts"}
_OTHER_NAMES |= {"link_error": "on_failure", "rate_limit": "app.queues.create(queue, rate_limit=...)"}


def render(options: Mapping[str, Any], rules: Mapping[str, Rule]) -> dict[str, Any]:
    """Check options, and return those that are not None as the server takes them."""
    fields = {}
    for name, value in options.items():
        if name not in rules:
            similar = _OTHER_NAMES.get(name) or next(iter(difflib.get_close_matches(name, rules, cutoff=0.75)), None)
            raise InvalidArguments(f"there is no option `{name}`" + (f"; use `{similar}`" if similar else ""))
        if value is not None:
            try:
                fields[name] = rules[name](value)
            except (TypeError, ValueError) as error:
                raise InvalidArguments(f"option `{name}`: {error}") from None
    return fields

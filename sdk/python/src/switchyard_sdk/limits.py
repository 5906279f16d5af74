"""Managing the limits that queues share."""

from __future__ import annotations

import builtins
import logging
import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Literal

import msgspec

from . import _rules, _threads, _wire
from .errors import InvalidArguments

if TYPE_CHECKING:
    from ._transport._http import Transport
    from .app import App

Rates = str | Sequence[str]
"""Such as "1200/m", "600k/m" or "50/10s", or a list of them with different periods."""

_RATE = re.compile(r"(\d+(?:_\d+)*(?:\.\d+)?)([kKMG]?) */ *(\d+(?:\.\d+)?)? *([a-z]+)", re.ASCII)
_FACTORS = {"": 1, "k": 10**3, "K": 10**3, "M": 10**6, "G": 10**9}
_SECONDS = {
    unit: seconds
    for seconds, units in (
        (1, "s sec second seconds"),
        (60, "m min minute minutes"),
        (3600, "h hour hours"),
        (86400, "d day days"),
    )
    for unit in units.split()
}


class LimitRate(msgspec.Struct, frozen=True):
    """A quota that no window of its period exceeds."""

    name: str
    amount: float
    per: float
    """In seconds."""
    used: float
    """How much of the amount counts against the present window."""


class LimitUser(_wire.Message):
    """The tasks of one fairness key in one queue."""

    queue: str = ""
    fairness_key: str = ""
    share: float = 0
    """Its part of all recent use, from 0 to 1."""
    tasks_per_second: float = 0
    waiting: bool = False


class Limit(msgspec.Struct, frozen=True):
    """A limit's settings, and how it is used."""

    name: str
    rates: list[LimitRate]
    concurrency: int | None
    breaker: Literal["passing", "stopped", "recovering"] | None
    """The state of its breaker, if it has one."""
    queues: list[str]
    running: int
    waiting: bool
    """Tasks wait for it, although workers are free."""
    held_until: datetime | None
    users: list[LimitUser]
    """Who has used it or waited for it in about the last minute, the largest share first."""
    details: dict[str, Any]
    """All that the HTTP API returns."""


def _limit(entry: dict[str, Any]) -> Limit:
    config = entry.get("config") or {}
    status = entry.get("status") or {}
    used = {(use["rate"]["name"], use["rate"]["per"]): use.get("used", 0) for use in status.get("rates", ())}
    state = status.get("breaker", "").removeprefix("BREAKER_STATE_").lower()
    return Limit(
        name=entry["name"],
        rates=[
            LimitRate(r["name"], r["amount"], _wire.seconds(r["per"]) or 0, used.get((r["name"], r["per"]), 0))
            for r in config.get("rates", ())
        ],
        concurrency=config.get("concurrency"),
        breaker=(state if state in ("stopped", "recovering") else "passing") if config.get("breaker") else None,
        queues=entry.get("queues", []),
        running=status.get("running", 0),
        waiting=status.get("waiting", False),
        held_until=datetime.fromisoformat(status["heldUntil"]) if status.get("heldUntil") else None,
        users=msgspec.convert(status.get("users", []), list[LimitUser], strict=False),
        details=entry,
    )


def _rate(name: str, text: object) -> dict[str, Any]:
    found = _RATE.fullmatch(text.strip()) if isinstance(text, str) else None
    if not found or found[4] not in _SECONDS:
        raise InvalidArguments(
            f'`{name}` is neither `concurrency` nor `breaker`, so it must be a rate such as "1200/m", "600k/m" or '
            f'"50/10s", not {text!r}'
        )
    amount, factor, count, unit = found.groups()
    per = _wire.duration(float(count or 1) * _SECONDS[unit])
    return {"name": name, "amount": float(Decimal(amount) * _FACTORS[factor]), "per": per}


def _path(transport: Transport, name: str, rest: str = "") -> str:
    return f"{transport.root}/limits/{_checked_name(name)}{rest}"


def _checked_name(name: object) -> str:
    if not isinstance(name, str) or not re.fullmatch(r"(?!\.\.?$)[\w.~-]+", name, re.ASCII):
        raise InvalidArguments(f"{name!r} is not the name of a limit, which has letters, digits and . _ ~ -")
    return name


class Definition(msgspec.Struct, frozen=True):
    """A limit's settings as the server takes them. A worker's child sends it to the supervisor."""

    name: str
    config: dict[str, Any]

    def put(self, transport: Transport) -> Limit:
        answer: dict[str, Any] = transport.json("POST", _path(transport, self.name, ":put"), {"config": self.config})
        for warning in answer.get("warnings", ()):
            logging.getLogger("switchyard").warning("limit %s: %s", self.name, warning)
        return _limit(answer["limit"])


def _define(name: str, concurrency: int | None, breaker: bool, rates: Mapping[str, Rates | None]) -> Definition:
    rules = {"concurrency": _rules.integer, "breaker": _rules.flag}
    config = _rules.render({"concurrency": concurrency, "breaker": breaker}, rules)
    config["rates"] = [
        _rate(rate, text)
        for rate, given in rates.items()
        if given is not None
        for text in (given if isinstance(given, list | tuple) and given else [given])
    ]
    if not config["rates"] and concurrency is None and not breaker:
        raise InvalidArguments(f'limit {name!r} needs a rate such as requests="1200/m", `concurrency` or `breaker`')
    return Definition(_checked_name(name), config)


class Limits:
    """The limits of an app's namespace. A queue uses one through its setting `limit`."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._declared: dict[str, Definition] = {}

    def declare(
        self, name: str, /, *, concurrency: int | None = None, breaker: bool = False, **rates: Rates | None
    ) -> None:
        """Like `put`, but sends nothing now. Workers put it when they start, and `queues` before a queue names it."""
        definition = _define(name, concurrency, breaker, rates)
        if self._declared.setdefault(name, definition) != definition:
            raise InvalidArguments(f"limit {name!r} is declared twice, with different settings")

    def put(
        self, name: str, /, *, concurrency: int | None = None, breaker: bool = False, **rates: Rates | None
    ) -> Limit:
        """Create a limit, or replace all its settings. Each further keyword names a rate: `requests="1200/m"`."""
        return _define(name, concurrency, breaker, rates).put(self._app.client.transport)

    def get(self, name: str) -> Limit:
        """Return a limit, and who uses it."""
        return _limit(self._call("GET", name)["limit"])

    def list(self) -> builtins.list[Limit]:
        """Return all limits, by name."""
        transport = self._app.client.transport
        answer: dict[str, Any] = transport.json("GET", transport.root + "/limits")
        return [_limit(entry) for entry in answer.get("limits", ())]

    def delete(self, name: str, *, force: bool = False) -> None:
        """Delete a limit. One that queues use needs `force`, and they then deliver nothing until it exists again."""
        self._call("DELETE", name, "?force=true" if force else "")

    def resume(self, name: str) -> bool:
        """End a limit's hold, and let its breaker pass tasks. Report whether it was held or stopped."""
        return bool(self._call("POST", name, ":resume", {}).get("resumed"))

    async def put_async(
        self, name: str, /, *, concurrency: int | None = None, breaker: bool = False, **rates: Rates | None
    ) -> Limit:
        """The asynchronous form of `put`."""
        return await _threads.call(lambda: self.put(name, concurrency=concurrency, breaker=breaker, **rates))

    async def get_async(self, name: str) -> Limit:
        """The asynchronous form of `get`."""
        return await _threads.call(lambda: self.get(name))

    async def list_async(self) -> builtins.list[Limit]:
        """The asynchronous form of `list`."""
        return await _threads.call(self.list)

    async def delete_async(self, name: str, *, force: bool = False) -> None:
        """The asynchronous form of `delete`."""
        await _threads.call(lambda: self.delete(name, force=force))

    async def resume_async(self, name: str) -> bool:
        """The asynchronous form of `resume`."""
        return await _threads.call(lambda: self.resume(name))

    def _put_if_declared(self, name: str | None) -> None:
        if name in self._declared:
            self._declared[name].put(self._app.client.transport)

    def _call(self, method: str, name: str, rest: str = "", body: object = None) -> dict[str, Any]:
        transport = self._app.client.transport
        return transport.json(method, _path(transport, name, rest), body)

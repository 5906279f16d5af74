"""The retry budget, on a clock that only pauses move."""

import contextlib

import pytest

from switchyard_sdk import ServerError, Settings, Unavailable, _threads
from switchyard_sdk._adds._batch import BatchAdd
from switchyard_sdk._adds._shared import Shared
from switchyard_sdk._transport import _http, _retries
from switchyard_sdk._transport._budget import Budget
from switchyard_sdk._transport._connection import Response

OVERLOADED = ServerError("OVERLOADED", "busy")


class Storm(_http.Transport):
    """The server fails until `recovers`. So long, other calls of the client take all of the budget."""

    def __init__(self, error, recovers):
        super().__init__(Settings().completed({}))
        self.error, self.recovers = error, recovers
        self.now = 0
        self.tries = []

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds
        self._budget.failed(OVERLOADED, 1, min(self.now, self.recovers))
        while self._budget.withdraw(self.now):
            pass

    def _exchange(self, *_):
        self.tries.append(self.now)
        if self.now < self.recovers:
            raise self.error
        return b'{"results": [{}]}'


@pytest.fixture
def tries(monkeypatch):
    def tries(call, error=OVERLOADED, recovers=60, batch=False):
        storm = Storm(error, recovers)
        for module in _http, _retries:
            monkeypatch.setattr(module, "time", storm)
        monkeypatch.setattr(_retries.random, "uniform", lambda _, longest: longest)
        if batch:
            storm.batch(storm.path("q", call), [1], lambda _: b"{}")
        else:
            with contextlib.suppress(ServerError):
                storm.request("POST", storm.path("q", call))
        return [round(at, 2) for at in storm.tries]

    return tries


USUAL = [0, 0.02, 0.06, 0.14, 0.3, 0.62, 1.26, 2.54, 4.54, 6.54, 8.54]


def test_without_budget_a_call_makes_only_its_last_retry(tries):
    assert tries(":pause") == [0, USUAL[-1]]


def test_an_add_is_still_tried_just_before_its_deadline(tries):
    assert tries("/tasks:add", batch=True) == [0, 9.13, 9.99]


def test_a_brief_overload_delays_a_call_only_briefly(tries):
    assert tries(":pause", recovers=0.01) == [0, 1.26]


def test_leases_and_failover_do_not_wait_for_the_budget(tries):
    for call in "/tasks:complete", "/tasks:extend":
        assert tries(call) == USUAL
    assert tries("/tasks:add", ServerError("NOT_READY", "no master")) == USUAL
    assert tries("/tasks:add", ServerError("UNAVAILABLE", "refused")) == [0, 0, 0.04, 8.52]


def test_the_budget_has_ten_retries_a_second_and_a_fifth_of_recent_successes():
    def balance(now):
        return sum(budget.withdraw(now) for _ in range(100))

    budget = Budget()
    assert [balance(0), balance(0.5), balance(5)] == [10, 5, 10]
    for now, expected in (6, 30), (17, 10):
        for _ in range(100):
            budget.succeeded(max(now - 10, 6))
        assert balance(now) == expected


def test_tasks_that_are_sent_apart_need_the_budget_only_during_an_overload():
    def sent_apart(outcome):
        sent = []
        callers = [(b"{}", _threads.Blocked()) for _ in range(60)]
        Shared(callers, lambda *_: sent.append(1) or outcome, lambda: budget.allows_hedge(0)).send_apart(1)
        return len(sent)

    budget = Budget()
    assert sent_apart(Unavailable("502")) == 60
    budget.failed(OVERLOADED, 1, 0)
    assert [sent_apart(Unavailable("502")), sent_apart(OVERLOADED)] == [10, 0]


NOT_READY = ServerError("NOT_READY", "no master")
NO_MAJORITY = ServerError("NO_MAJORITY", "alone")
SILENT = Unavailable("no answer from c; check SWITCHYARD_ADDRESS")
DOWN = Unavailable("no answer from c; check SWITCHYARD_ADDRESS")
DOWN.__cause__ = ConnectionRefusedError()


@pytest.mark.parametrize("how", ["request", "batch", "add_many"])
@pytest.mark.parametrize(
    ("first", "later", "reasons"),
    [
        (NOT_READY, DOWN, ["UNAVAILABLE", "UNAVAILABLE"]),
        (NO_MAJORITY, DOWN, ["UNAVAILABLE", "UNAVAILABLE"]),
        (DOWN, NOT_READY, ["NOT_READY", "UNAVAILABLE"]),
        (SILENT, NOT_READY, ["OUTCOME_UNKNOWN", "UNAVAILABLE"]),
        (NO_MAJORITY, NOT_READY, ["NO_MAJORITY", "NO_MAJORITY"]),
    ],
)
def test_an_error_tells_of_all_tries(monkeypatch, how, first, later, reasons):
    class Changing(Storm):
        def _exchange(self, *_):
            self.tries.append(self.now)
            raise first if len(self.tries) == 1 else later

    storm = Changing(None, 0)
    for module in _http, _retries:
        monkeypatch.setattr(module, "time", storm)
    if how == "request":
        with pytest.raises(ServerError) as raised:
            storm.request("POST", "/q:pause")
        error = raised.value
    elif how == "batch":
        [error] = storm.batch("/tasks:add", [1], lambda _: b"{}")
    else:
        [error] = BatchAdd(storm, "/tasks:add", lambda _: b"{}", [b"{}"]).run()
    assert error.reason == reasons[how == "add_many"]
    assert isinstance(error, Unavailable) == (error.reason == "UNAVAILABLE")
    assert error.message.startswith(("no master", "alone"))
    assert "SWITCHYARD_ADDRESS" not in error.message


@pytest.mark.parametrize("how", ["request", "batch", "add_many"])
def test_a_refusal_does_not_hide_a_backup_request(monkeypatch, how):
    class Refusing(Storm):
        _exchange = _http.Transport._exchange

    def exchange(*_):
        storm.tries.append(storm.now)
        return Response(503, {}, b'{"reason": "NOT_READY"}', True, backed_up=len(storm.tries) == 1)

    storm = Refusing(None, 0)
    monkeypatch.setattr(storm._pools[0], "exchange", exchange)
    for module in _http, _retries:
        monkeypatch.setattr(module, "time", storm)
    if how == "request":
        with pytest.raises(ServerError) as raised:
            storm.request("POST", "/tasks/1:cancel")
        error = raised.value
    elif how == "batch":
        [error] = storm.batch("/tasks:add", [1], lambda _: b"{}")
    else:
        [error] = BatchAdd(storm, "/tasks:add", lambda _: b"{}", [b"{}"]).run()
    assert error.reason == "OUTCOME_UNKNOWN"


def test_a_refusal_does_not_hide_a_task_that_was_sent_apart():
    paid = iter([True])
    shared = Shared([(b"{}", None), (b"{}", None)], lambda *_: SILENT, lambda: next(paid, False))
    shared.send_apart(1)
    assert sorted(shared._explain(i, NOT_READY).reason for i in range(2)) == ["NOT_READY", "OUTCOME_UNKNOWN"]

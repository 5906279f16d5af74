"""A gather can be as large as its journal, and each limit's error names its cause."""

from collections.abc import Sequence

import pytest

from switchyard_sdk import App, BatchItem, current_job
from switchyard_sdk.steps._requests import Server


def fan_out(app, payloads, calls, **options):
    @app.batch_task(size=1000, **options)
    def measure(items: Sequence[BatchItem[str]]) -> list[str]:
        calls.extend(item.payload[:10] for item in items)
        return [item.payload[:10] for item in items]

    @app.task(max_attempts=2)
    def run() -> bool:
        steps = current_job().steps
        given = payloads()
        _, results = steps.first(steps.waits.gather("all", map(measure.prepare, given)), steps.waits.receive("stop"))
        return results == [payload[:10] for payload in given]

    return run.add()


@pytest.mark.parametrize(
    ("count", "size", "headers"),
    [(2100, 0, 0), (30, 600_000, 0), (1000, 0, 25)],
    ids=["many children", "many bytes", "many headers"],
)
def test_a_gather_that_fits_into_no_request_runs_each_child_once(yard, codecs, count, size, headers):
    app = App(value_codecs=codecs)
    payloads = [str(n).ljust(size) for n in range(count)]
    calls = []
    handle = fan_out(app, lambda: payloads, calls, headers={f"h{n}": "x" for n in range(headers)})
    yard.drain(app)
    assert handle.result(0)
    assert sorted(calls) == sorted(payload[:10] for payload in payloads)


def test_an_interrupted_gather_goes_on_with_its_children_in_another_order(yard, codecs, monkeypatch):
    app = App(value_codecs=codecs)
    payloads = list(map(str, range(1500)))
    send = Server._send_part

    def break_once(server, part):
        if part.children_offset and payloads[0] == "0":
            payloads.reverse()
            raise ConnectionError
        return send(server, part)

    monkeypatch.setattr(Server, "_send_part", break_once)
    calls = []
    handle = fan_out(app, payloads.copy, calls)
    yard.drain(app)
    assert payloads[0] != "0"
    assert handle.result(0)
    assert sorted(calls) == sorted(payloads)
    assert not handle.info().run.worker_warnings


@pytest.mark.parametrize(
    ("payloads", "hidden", "cause"),
    [
        (lambda: [""] * 10_000, None, "10,?000"),
        (lambda: ["", "x" * (40 << 20)], None, "child at index 1"),
        (lambda: [""] * 1001, "large_gathers", "allows 1,000"),
    ],
    ids=["entries", "one child", "older server"],
)
def test_a_limits_error_names_its_cause(yard, app, hide_feature, payloads, hidden, cause):
    if hidden:
        hide_feature(hidden)
    handle = fan_out(app, payloads, [])
    yard.drain(allow_dead=True)
    with pytest.raises(Exception, match=cause) as failure:
        handle.result(0)
    assert failure.value.type == "InvalidStep"

"""Erasing a tenant's tasks, and nobody else's."""

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from switchyard_sdk import App, ErasureIncomplete, InvalidArguments, ServerError, ServerTooOld, Unavailable
from switchyard_sdk._transport._http import Transport
from switchyard_sdk.values import Offload


def declare(app: App) -> Any:
    @app.task
    def mail(text: str) -> None:
        pass

    return mail


def test_an_erasure_takes_one_tenant_in_every_state(yard: Any, app: App) -> None:
    mail = declare(app)
    mail.using(fairness_key="acme", keep_completed=3600).add("old")
    yard.drain()
    mail.using(fairness_key="acme", headers={"userId": "7"}).add("new")
    other = mail.using(fairness_key="globex").add("other")

    soon = datetime.now(UTC) + timedelta(days=1)
    preview = app.erasures.erase(headers={"userId": "7"}, states="ready", added_before=soon, dry_run=True)
    assert (preview.erased, preview.state) == (1, "done")
    erasure = app.erasures.erase(fairness_key="acme", erasure_id="ticket-1")
    assert (erasure.erased, erasure.cancelled) == (2, 1)
    assert [gap.reason for gap in erasure.gaps] == ["outside"]
    done = app.erasures.wait("ticket-1")
    assert done.state == "done"
    assert other.info().state == "ready"

    assert app.erasures.erase(fairness_key="acme", erasure_id="ticket-1") == done
    assert app.erasures.stop("ticket-1") == done
    assert [listed.id for listed in app.erasures.list()] == ["ticket-1", preview.id]
    with pytest.raises(ServerError, match="OPERATION_NOT_FOUND"):
        app.erasures.wait("ticket-2")


def test_an_erasure_names_the_offloaded_objects(yard: Any) -> None:
    store: dict[str, bytes] = {}
    app = App(value_codecs=[Offload(store.__setitem__, store.get, above=1000)])
    handle = declare(app).add("x" * 5000)
    [stored] = store

    async def erase() -> list[str]:
        erasure = await app.erasures.erase_async(ids=[handle.id], wait=False)
        names = [name async for name in app.erasures.objects_async(erasure.id)]
        assert (await app.erasures.wait_async(erasure.id)).objects == 1
        return names

    assert asyncio.run(erase()) == [stored]
    assert list(app.erasures.objects(app.erasures.list()[0].id)) == [stored]


def test_nothing_empty_widens_an_erasure(app: App) -> None:
    mistakes: list[dict[str, Any]] = [
        {"fairness_key": ""},
        {"fairness_key": None},
        {"tenant": "acme"},
        {"ids": []},
        {"ids": iter(())},
        {"queues": []},
        {"headers": {}},
        {"headers": {"tenant": ""}},
        {"dry_run": None},
        {"erasure_id": ""},
    ]
    for mistake in mistakes:
        with pytest.raises(InvalidArguments):
            app.erasures.erase(kinds=["mail"], **mistake)
    with pytest.raises(InvalidArguments, match="needs `ids`"):
        app.erasures.erase(queues=["default"], no_children=False)
    assert app.erasures.list() == []


def test_a_wait_outlasts_an_outage_and_fails_after_a_stop(app: App, monkeypatch: pytest.MonkeyPatch) -> None:
    erasure = app.erasures.erase(fairness_key="acme", wait=False)
    request = Transport.request
    outage = [Unavailable("no answer")] * 2

    def flaky(*args: Any, **options: Any) -> bytes:
        if outage:
            raise outage.pop()
        # A real one is too quick to be stopped.
        return request(*args, **options).replace(b"STATE_DONE", b"STATE_STOPPED")

    monkeypatch.setattr(Transport, "request", flaky)
    with pytest.raises(ErasureIncomplete, match="was stopped"):
        app.erasures.wait(erasure.id)


def test_an_older_server_is_named_as_such(app: App, monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = Transport._exchange

    def older(self: Transport, at: int, method: str, path: str, *rest: Any) -> bytes:
        if "eras" in path:
            raise ServerError("UNKNOWN_METHOD", "no such route")
        return exchange(self, at, method, path, *rest).replace(b'"erasure"', b'"other"')

    monkeypatch.setattr(Transport, "_exchange", older)
    with pytest.raises(ServerTooOld, match="erasure"):
        app.erasures.erase(fairness_key="acme")
    with pytest.raises(ServerTooOld, match="erasure"):
        app.erasures.list()

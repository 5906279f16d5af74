"""Codecs that learn the task, and keys for each tenant."""

import pytest

from switchyard_sdk import App, InvalidArguments, KeyDestroyed, ValueUnavailable, current_job
from switchyard_sdk.values import Encryption, Tenants

SHARED = "shared:" + "A" * 43 + "="
OWN = "own:" + "E" * 43 + "="


class Listener:
    name = "listener"

    def __init__(self):
        self.heard = []

    def encode_for(self, data, info):
        self.heard.append(info)

    def encode(self, data):
        raise NotImplementedError

    def decode(self, data):
        raise NotImplementedError


def test_a_codec_learns_the_task_of_each_value(yard):
    listener = Listener()
    app = App(strict=True, value_codecs=[listener])

    @app.task
    def child():
        pass

    @app.task(key="k", fairness_key="acme", headers={"plan": "pro"})
    def flow():
        job = current_job()
        job.steps.receive("go")
        job.save_checkpoint(1)
        job.steps.add("child", child.prepare())
        return job.steps.run("step", int)

    handle = flow.add()
    handle.signal("go", 1)
    handle.send("note", 1)
    yard.drain(app)
    own = [info for info in listener.heard if info.kind == flow.kind]
    assert [info.role for info in own] == ["payload", "signal", "message", "checkpoint", "step", "result"]
    seen = {(info.namespace, info.queue, info.id, info.key, info.fairness_key, info.headers["plan"]) for info in own}
    assert seen == {("default", "default", handle.id, "k", "acme", "pro")}
    assert next(info for info in listener.heard if info.kind == child.kind).parent.id == handle.id


def test_a_header_can_name_the_tenant_whose_kept_values_are_destroyed(yard):
    keys = {"acme": OWN}
    tenants = Tenants(keys.get, of=lambda info: info.headers.get("tenant"), cache_time=0)
    app = App(strict=True, value_codecs=[Encryption(SHARED, tenants=tenants)])

    @app.task(keep_completed=3600)
    def echo(value: str) -> str:
        return value

    own, shared = echo.using(headers={"tenant": "acme"}).add("own"), echo.add("shared")
    app.schedule("daily", echo.using(headers={"tenant": "acme"}).prepare("daily"), every=86400)
    yard.put_schedules(app)
    yard.drain(app)
    keys["acme"] = "destroyed"
    with pytest.raises(KeyDestroyed):
        own.result()
    assert "destroyed" in own.info().value_error
    assert "destroyed" in next(app.queues.schedules())["valueError"]
    assert shared.result() == "shared"
    with pytest.raises(ValueUnavailable, match="globex"):
        echo.using(headers={"tenant": "globex"}).add("unknown")


def test_a_key_file_in_utf_16_is_read(yard, tmp_path):
    (tmp_path / "acme").write_text(OWN + "\r\n", encoding="utf-16")
    producer = App(value_codecs=[Encryption(SHARED, tenants=Tenants({"acme": OWN}.get))])
    worker = App(value_codecs=[Encryption(SHARED, tenants=Tenants.directory(tmp_path))])

    def echo(value: str) -> str:
        return value

    worker.task(echo)
    handle = producer.task(echo).using(fairness_key="acme").add("hello")
    yard.drain(worker)
    assert handle.result() == "hello"


@pytest.mark.parametrize(("written", "read"), [(1, 2), (2, 1)])
def test_both_versions_are_read(yard, written, read):
    def echo(value: str) -> str:
        return value

    producer, worker = (App(value_codecs=[Encryption(SHARED, True, version=version)]) for version in (written, read))
    worker.task(echo)
    handle = producer.task(echo).add("hello")
    yard.drain(worker)
    assert handle.result() == "hello"


@pytest.mark.parametrize(
    "options", [{"version": 3}, {"tenants": "directory"}, {"version": 1, "tenants": Tenants.directory("keys")}]
)
def test_options_that_cannot_work_are_refused(options):
    with pytest.raises(InvalidArguments):
        Encryption(SHARED, **options)

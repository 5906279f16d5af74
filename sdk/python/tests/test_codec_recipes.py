"""The stores of docs/python/python-codecs.md, as it prints them, with real workers."""

import os
import runpy

import pytest
import snippets
import test_django

PAGE = "docs/python/python-codecs.md"
KEYS = "k1:" + "A" * 43 + "="
manage = test_django.manage

RUN = """
import os, random
from switchyard_sdk import Retry, current_job

def part(number: int, size: int) -> str:
    return random.Random(number).randbytes(size // 2).hex()

def noted_part(number: int, size: int) -> str:
    with open("calls", "a") as calls:
        print(number, file=calls)
    return part(number, size)

@app.task(retry=Retry(0))
def assemble(count: int, size: int) -> list[bool]:
    job = current_job()
    intact = []
    for number in range(count):
        if str(number) == os.environ["STOP_AT"]:
            open(f"stopped {number}", "w").close()
            job.sleep(1000)
        intact.append(job.steps.run(f"part {number}", noted_part, number, size) == part(number, size))
    return intact

app.schedule("yearly", assemble.prepare(0, 0), every=360 * 86400)
"""

ON_S3 = """
from s3_values import offload
from switchyard_sdk import App
from switchyard_sdk.values import Encryption

app = App(value_codecs=[Encryption.from_file("keys"), offload])
"""


@pytest.fixture
def run_through_kills(yard, tmp_path, monkeypatch, eventually):
    snippets.save(PAGE, tmp_path)
    (tmp_path / "keys").write_text(KEYS)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)

    def run(app_source, count, size, kills):
        (tmp_path / "assembly.py").write_text(app_source + RUN)
        handle = runpy.run_path("assembly.py")["assemble"].add(count, size)
        for number in kills:
            worker = yard.start_worker("assembly:app", env={"STOP_AT": str(number)})
            eventually((tmp_path / f"stopped {number}").exists)
            worker.kill()
            worker.wait()
            yard.advance(120)
        yard.start_worker("assembly:app", env={"STOP_AT": ""})
        assert handle.result(240) == [True] * count
        assert (tmp_path / "calls").read_text().split() == list(map(str, range(count)))

    return run


def test_large_steps_in_a_directory_outlast_a_killed_worker(run_through_kills, tmp_path, app, eventually):
    run_through_kills((tmp_path / "tasks.py").read_text(), 3, 1_500_000, [2])
    assert len(os.listdir("values")) == 3
    [schedule] = eventually(lambda: list(app.queues.schedules()))
    assert schedule["spec"]["task"]["json"][0] == "$switchyard"


@pytest.mark.skipif(os.environ.get("SWITCHYARD_TEST_S3") != "1", reason="needs S3; run `make offloading`")
def test_large_steps_on_s3_outlast_killed_workers(run_through_kills, monkeypatch):
    # Without these, boto3 would look for an account of its own.
    assert all(map(os.environ.get, ["AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]))
    monkeypatch.setenv("AWS_DEFAULT_REGION", os.environ["AWS_REGION"])
    run_through_kills(ON_S3, 20, 5_000_000, [5, 11, 17])


DJANGO_TASKS = """
@task
@batched(size=2, wait=600)
def pairs(items):
    was_connected = connected.fn()
    return [[item.payload, len(items), was_connected] for item in items]

@task
@batched(wait=0)
async def refuse(items):
    return {item: ValueError("no") for item in items}
"""


def test_django_runs_batches_of_values_from_its_storage(manage, tmp_path):
    settings = tmp_path / "settings.py"
    before = settings.read_text()
    snippets.save(PAGE, tmp_path)
    settings.write_text(before + settings.read_text())
    (tmp_path / "keys").write_text(KEYS)
    with (tmp_path / "shop/tasks.py").open("a") as tasks:
        tasks.write(DJANGO_TASKS)
    manage("switchyard_work", "--threads", "1")
    program = """
        import hashlib, shutil
        from shop import values
        from switchyard_sdk import ValueUnavailable

        name = hashlib.sha256(b"whole").hexdigest()
        values.put(name, b"who")
        pytest.raises(FileNotFoundError, values.get, name)
        for _ in range(2):
            values.put(name, b"whole")
            assert values.get(name) == b"whole"

        assert finished(divide.enqueue(6, b=2)).return_value == 3
        assert finished(refuse.enqueue(1)).errors[0].exception_class is ValueError
        for text in "small", "x" * 1_500_000:
            for result in [pairs.enqueue(text), pairs.enqueue(text)]:
                assert finished(result).return_value == [text, 2, False]
        assert pairs.get_result(result.id).args == [text]
        assert pairs.call("direct")[:2] == ["direct", 1]

        shutil.rmtree("values")
        result.refresh()
        assert result.status == "SUCCESSFUL"
        pytest.raises(ValueUnavailable, len, result.return_value)
    """
    test_django.run(manage, program)

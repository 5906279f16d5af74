import subprocess
import sys

import pytest
import snippets


def python(*arguments, **more):
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, check=False, **more)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(
    "page",
    [
        "README.md",
        "docs/start/python-start.md",
        "docs/python/python.md",
        "docs/python/python-deploys.md",
        "docs/python/python-failures.md",
        "docs/python/python-steps.md",
        "docs/start/from-celery.md",
    ],
)
def test_every_snippet_runs(yard, tmp_path, page):
    names = snippets.save(page, tmp_path)
    yard.start_worker("tasks:app", *["--task-logs"] * ("steps" in page), cwd=tmp_path)
    for name in names:
        if name.startswith("test_"):
            python("-m", "pytest", name, cwd=tmp_path)
        elif name.startswith("celery_"):
            eager = "task_always_eager=True, result_backend='cache+memory://', broker_url='memory://'"
            python("-c", f"from celery_tasks import app; app.conf.update({eager}); import {name[:-3]}", cwd=tmp_path)
        elif not name.startswith("shop/"):  # test_django.py runs those.
            python(name, cwd=tmp_path, env=yard.env)
    assert len(names) > 0


TYPED = """
from typing import assert_type
from switchyard_sdk import BatchItem, Handle, Prepared, StepFailed, Task, Wait, current_job
from tasks import app, export, square

assert_type(square.add(1), Handle[int])
assert_type(export.using(delay=1).add(rows=1).result(), int)
assert_type(app.results([square.add(1)]), list[int])
square.add("1")  # type: ignore[arg-type]
export.using(delay=1).add(row=1)  # type: ignore[call-arg]
export.using(countdown=1)  # type: ignore[call-arg]
export.delay(1)  # type: ignore[attr-defined]

def covariant(
    task: Task[[int], int], prepared: Prepared[int], handle: Handle[int], wait: Wait[int], item: BatchItem[int]
) -> tuple[Task[[int], object], Prepared[object], Handle[object], Wait[object], BatchItem[object]]:
    return task, prepared, handle, wait, item

async def main() -> None:
    assert_type(await square(1), int)
    assert_type(await (await square.add_async(1)).result_async(), int)
    steps = current_job().steps
    assert_type(steps.run("a", export, 1), int)
    assert_type(await steps.run_async("b", square, n=1), int)
    assert_type(steps.receive("c", bool), bool | None)
    assert_type(steps.gather("d", [square.prepare(1)]), list[int])
    assert_type(await steps.gather_async("e", [square.prepare(1)], return_exceptions=True), list[int | StepFailed])
    assert_type(steps.add("f", square.prepare(1)), Handle[int])
    steps.run("g", export, "1")  # type: ignore[arg-type]
"""


def test_a_type_checker_follows_signatures(tmp_path):
    (tmp_path / "typed.py").write_text(TYPED)
    names = snippets.save("docs/python/python.md", tmp_path)
    cache = snippets.REPOSITORY / "sdk/python/.mypy_cache"
    assert "Success" in python("-m", "mypy", "--strict", "--cache-dir", cache, "typed.py", *names, cwd=tmp_path)

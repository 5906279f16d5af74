import subprocess
import sys

import pytest
import snippets


def python(*arguments, **more):
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, check=False, **more)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(
    "page", ["README.md", "docs/python-start.md", "docs/python.md", "docs/python-failures.md", "docs/from-celery.md"]
)
def test_every_snippet_runs(yard, tmp_path, page):
    names = snippets.save(page, tmp_path)
    yard.start_worker("tasks:app", cwd=tmp_path)
    for name in names:
        if name.startswith("test_"):
            python("-m", "pytest", name, cwd=tmp_path)
        elif name.startswith("celery_"):
            eager = "task_always_eager=True, result_backend='cache+memory://', broker_url='memory://'"
            python("-c", f"from celery_tasks import app; app.conf.update({eager}); import {name[:-3]}", cwd=tmp_path)
        else:
            python(name, cwd=tmp_path, env=yard.env)
    assert len(names) > 0


TYPED = """
from typing import assert_type
from switchyard_sdk import Handle
from tasks import app, export, square

assert_type(square.add(1), Handle[int])
assert_type(export.using(delay=1).add(rows=1).result(), int)
assert_type(app.results([square.add(1)]), list[int])
square.add("1")  # type: ignore[arg-type]
export.using(delay=1).add(row=1)  # type: ignore[call-arg]
export.using(countdown=1)  # type: ignore[call-arg]
export.delay(1)  # type: ignore[attr-defined]

async def main() -> None:
    assert_type(await square(1), int)
    assert_type(await (await square.add_async(1)).result_async(), int)
"""


def test_a_type_checker_follows_signatures(tmp_path):
    (tmp_path / "typed.py").write_text(TYPED)
    names = snippets.save("docs/python.md", tmp_path)
    cache = snippets.REPOSITORY / "sdk/python/.mypy_cache"
    assert "Success" in python("-m", "mypy", "--strict", "--cache-dir", cache, "typed.py", *names, cwd=tmp_path)

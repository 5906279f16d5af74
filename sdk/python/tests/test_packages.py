"""Installs the packages as a user would. It builds the server, so it is part of `make verify`."""

import contextlib
import os
import subprocess
import sys

import pytest
import snippets

pytestmark = pytest.mark.packages

PROJECTS = ["sdk/python", "sdk/python-server"]


def wheels(directory):
    sources = [snippets.REPOSITORY / project for project in PROJECTS]
    subprocess.check_call([sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", directory, *sources])
    return list(directory.glob("*.whl"))


def git_urls(_):
    return [f"git+{snippets.REPOSITORY.as_uri()}#subdirectory={project}" for project in PROJECTS]


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("source", [wheels, git_urls])
def test_the_five_minute_start_works_outside_the_checkout(tmp_path, eventually, source):
    programs, file = tmp_path / "venv/bin", tmp_path / "address"
    subprocess.check_call([sys.executable, "-m", "venv", programs.parent])
    subprocess.check_call([programs / "pip", "install", "-q", "pytest", *source(tmp_path)])
    snippets.save("docs/start/python-start.md", tmp_path)
    where = {"cwd": tmp_path, "env": {"PATH": f"{programs}{os.pathsep}{os.defpath}"}}
    with contextlib.ExitStack() as stack:

        def start(*command):
            stack.callback(stack.enter_context(subprocess.Popen(command, **where)).terminate)

        start("switchyard", "dev", "--listen", "127.0.0.1:0", "--address-file", file)
        eventually(file.exists)
        where["env"]["SWITCHYARD_ADDRESS"] = file.read_text().strip()
        start("switchyard-py", "work", "tasks:app", "--reload")
        assert subprocess.check_output(["python", "checkout.py"], **where) == b"charged ann 1250 cents\n"
    subprocess.check_call(["pytest", "-q", "test_checkout.py"], **where)

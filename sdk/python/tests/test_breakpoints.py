"""`breakpoint()` in real workers, on a pseudo-terminal."""

import os
import re
import select
import signal
import subprocess

import debugged
import pytest

from switchyard_sdk import TaskFailed


class Terminal:
    def __init__(self, yard, directory, flags):
        self._fd, theirs = os.openpty()
        streams = {"stdin": theirs, "stdout": theirs, "stderr": theirs}
        self.worker = yard.start_worker("debugged:app", "--reload", *flags, cwd=directory, **streams)
        os.close(theirs)
        self._unread = ""

    def read(self, until="(Pdb) "):
        while until not in self._unread:
            assert select.select([self._fd], [], [], 120)[0], f"no {until!r} in {self._unread!r}"
            self._unread += os.read(self._fd, 1 << 16).decode()
        text, _, self._unread = self._unread.partition(until)
        return text

    def type(self, line):
        os.write(self._fd, f"{line}\n".encode())

    def ask(self, line):
        self.type(line)
        return self.read()

    def close(self):
        os.close(self._fd)


@pytest.fixture
def start(yard, tmp_path, request):
    def start(*flags):
        terminal = Terminal(yard, tmp_path, flags)
        request.addfinalizer(terminal.close)
        return terminal

    return start


def test_a_handler_of_any_pool_gets_a_prompt(start):
    terminal = start()
    for task in debugged.stop_in.values():
        handle = task.add(4710)
        assert handle.id in terminal.read()
        assert "4711" in terminal.ask("p x + 1")
        while "-> return doubled" not in terminal.ask("next"):
            pass
        terminal.ask("doubled = 7")
        terminal.type("continue")
        assert handle.result() == 7


def test_handlers_take_turns_at_the_terminal(start):
    terminal = start()
    handles = {x: debugged.stop_in[pool].add(x) for x, pool in [(11, "thread"), (22, "thread"), (33, "process")]}
    seen = []
    for _ in handles:
        title = terminal.read()
        x = int(re.search(r"(\d+)!", terminal.ask("p f'{x}!'"))[1])
        assert handles[x].id in title
        seen.append(x)
        terminal.type("continue")
    assert {x: handles[x].result() for x in seen} == {11: 22, 22: 44, 33: 66}


def test_a_prompt_outlasts_the_default_timeout_and_a_reload(start, tmp_path):
    terminal = start("--default-timeout", "2s", "--kill-after", "0", "--stop-timeout", "0")
    handle = debugged.stop_in["async"].add(1)
    terminal.read()
    with pytest.raises(TaskFailed, match="Timeout"):  # It has started later.
        debugged.hang.add().result()
    (tmp_path / "new.py").touch()
    terminal.read("working on")
    assert "4711" in terminal.ask("p x + 4710")
    assert (handle.info().state, handle.info().attempt) == ("leased", 1)


def test_the_timeout_of_a_task_does_not_count_at_the_prompt(start):
    terminal = start("--kill-after", "0")
    handle = debugged.stop_in["thread"].using(timeout=2).add(1)
    terminal.read()
    with pytest.raises(TaskFailed, match="Timeout"):  # It outlasts that timeout, and the server's grace.
        debugged.hang.using(timeout=3.5).add().result()
    terminal.type("continue")
    assert handle.result() == 2


def test_a_cancellation_does_not_interrupt_the_prompt(start):
    terminal = start("--kill-after", "0")
    handle = debugged.stop_in["process"].add(1)
    terminal.read()
    handle.cancel()
    terminal.read(": cancelled")
    terminal.ask("next")
    assert "4711" in terminal.ask("p x + 4710")


def test_quitting_fails_the_attempt_and_stepping_out_completes_it(start):
    terminal = start()
    handle = debugged.stop_in["thread"].add(1)
    terminal.read()
    terminal.type("quit")
    with pytest.raises(TaskFailed, match="BdbQuit"):
        handle.result()
    handle = debugged.stop_in["thread"].add(2)
    terminal.read(handle.id)
    terminal.read()
    assert "--Return--" in terminal.ask("return")
    terminal.type("next")
    assert handle.result() == 4
    terminal.worker.send_signal(signal.SIGINT)
    assert terminal.worker.wait() == 0


def test_an_interrupt_at_the_prompt_stops_the_worker_and_gives_the_task_back(start):
    terminal = start("--stop-timeout", "1000")
    handle = debugged.stop_in["async"].add(1)
    terminal.read()
    terminal.worker.send_signal(signal.SIGINT)
    assert "Traceback" not in terminal.read("stopped;")
    assert (terminal.worker.wait(), handle.info().state, handle.info().attempt) == (0, "ready", 0)


@pytest.mark.parametrize(("flags", "problem"), [([], "without --reload"), (["--reload"], "standard input is not one")])
def test_a_worker_that_cannot_show_a_prompt_says_why(yard, tmp_path, flags, problem):
    yard.start_worker("debugged:app", *flags, cwd=tmp_path, stdin=subprocess.DEVNULL)
    with pytest.raises(TaskFailed, match=problem):
        debugged.stop_in["thread"].add(1).result()

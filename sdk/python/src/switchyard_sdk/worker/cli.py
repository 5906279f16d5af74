"""The command `switchyard-py`."""

import argparse
import os
import re
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from ..errors import InvalidArguments
from . import run
from .options import LEVELS, WorkerOptions


def queues(text: str) -> dict[str, float]:
    weights = {}
    for part in text.split(","):
        match = re.fullmatch(r"\s*([\w.~-]+)\s*(?:=\s*(\d+(?:\.\d+)?)\s*)?", part)
        if not match or match[1] in weights:
            raise argparse.ArgumentTypeError(f"{text!r} is not a list of different queues, such as mail=3,reports")
        weights[match[1]] = float(match[2] or 1)
    return weights


def size(text: str) -> int:
    match = re.fullmatch(r"(\d+(?:\.\d+)?) ?([kmg])(i?)b?|0", text.strip().lower())
    if not match:
        raise argparse.ArgumentTypeError(f"{text!r} is not a size with a unit, such as 512MiB")
    return int(float(match[1]) * (1024 if match[3] else 1000) ** " kmg".index(match[2])) if match[1] else 0


def seconds(text: str) -> float:
    units = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}
    written = text.replace(" ", "").lower()
    part = r"(\d+(?:\.\d+)?)(ms|s|m|h)"
    if re.fullmatch(r"\d+(\.\d+)?", written):
        return float(written)
    if not re.fullmatch(f"({part})+", written):
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration, such as 30s or 1h30m")
    return sum(float(number) * units[unit] for number, unit in re.findall(part, written))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add a flag for each of WorkerOptions."""
    defaults = WorkerOptions()

    def flag(name: str, help: str, *short: str, **more: Any) -> None:
        field = more.setdefault("dest", name.replace("-", "_"))
        if default := getattr(defaults, field.removeprefix("worker_")):
            help += f" (default {default}{'s' if more.get('type') is seconds else ''})"
        parser.add_argument(*short, "--" + name, default=default, help=help, **more)

    flag(
        "queues",
        "the queues to poll, with optional weights (default: those of the tasks)",
        "-Q",
        type=queues,
        metavar="A=3,B",
    )
    flag("strict-order", "take from a queue only while those before it are empty", action="store_true")
    flag(
        "processes",
        "child processes; tasks of the pool 'process' get as many of their own",
        "-p",
        type=int,
        metavar="N",
    )
    flag("concurrency", "coroutines that run at once in each process; see also --threads", type=int, metavar="N")
    flag("threads", "functions that run at once in each process", type=int, metavar="N")
    flag(
        "enforce-concurrency",
        "make --concurrency, --threads and --processes hard limits, even while handlers wait for subtasks",
        action="store_true",
    )
    flag("max-tasks", "replace a process after so many tasks", type=int, metavar="N")
    flag("max-memory", "replace a process once it has used this much", type=size, metavar="SIZE")
    flag(
        "default-timeout",
        "the limit of an attempt whose task and queue set none; 0 for no limit",
        type=seconds,
        metavar="TIME",
    )
    flag(
        "kill-after",
        "kill the process of a handler that has not stopped so long after it was told to",
        type=seconds,
        metavar="TIME",
    )
    flag("stop-timeout", "how long running handlers get after SIGTERM", type=seconds, metavar="TIME")
    flag("poll-wait", "the longest wait of a poll; keep it below the timeout of a proxy", type=seconds, metavar="TIME")
    flag("worker-version", "the version of your code, which is shown with attempts and errors", metavar="TEXT")
    flag("sticky-worker", "poll the sticky queues of this name instead of the shared ones", metavar="NAME")
    flag("health-address", "answer a liveness probe over HTTP here, such as :8081", metavar="HOST:PORT")
    flag(
        "reload",
        "for development: start again when a .py file below the current directory changes, and stop at breakpoint()",
        action="store_true",
    )
    flag("log-level", "unless the app configures logging", type=str.lower, choices=LEVELS)
    flag("log-format", "unless the app configures logging", choices=["text", "json"])
    flag("task-logs", "keep what handlers log with their tasks, on the server", action="store_true")
    flag("task-log-level", "the lowest level that --task-logs keeps", type=str.lower, choices=LEVELS)


def options_of(arguments: Mapping[str, Any]) -> WorkerOptions:
    named = {**arguments, "version": arguments["worker_version"]}
    return WorkerOptions(**{name: named[name] for name in WorkerOptions.__struct_fields__ if name in named})


def main(argv: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(
        prog="switchyard-py", description="Runs Switchyard tasks that are written in Python."
    )
    work = parser.add_subparsers(dest="command", required=True).add_parser(
        "work",
        help="run the tasks of an app",
        description="Runs the tasks of an app until SIGTERM or Ctrl-C. Another, 2 s later, stops handlers at once.",
        epilog="Settings that the App leaves out come from SWITCHYARD_ADDRESS, SWITCHYARD_API_KEY and so on.",
        allow_abbrev=False,
    )
    work.add_argument("target", metavar="MODULE:APP", help="such as shop.tasks:app")
    work.add_argument("--address", metavar="HOST:PORT", help="the same as SWITCHYARD_ADDRESS")
    work.add_argument("--namespace", metavar="NAME", help="the same as SWITCHYARD_NAMESPACE")
    add_arguments(work)
    arguments = parser.parse_args(argv)
    try:
        options = options_of(vars(arguments))
    except InvalidArguments as error:
        work.error(str(error))
    if sys.platform == "win32":
        work.error("the worker needs Linux or macOS; use WSL")
    for name in ("address", "namespace"):
        if value := getattr(arguments, name):
            os.environ["SWITCHYARD_" + name.upper()] = value
    sys.exit(run(arguments.target, options))

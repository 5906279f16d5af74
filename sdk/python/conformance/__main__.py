"""Answers the suite's commands, one JSON line each."""

import json
import os
import signal
import sys
import threading
from typing import Any

import msgspec

from switchyard_sdk import (
    BatchError,
    Handle,
    InvalidEnvelope,
    Prepared,
    ServerError,
    Signaled,
    TaskFailed,
    ValueUnavailable,
)
from switchyard_sdk.worker import cli

from .handlers import Record, app

Message = dict[str, Any]


def prepare(task: Message) -> Prepared[Any]:
    arguments = task["payload"]
    if task["kind"] == "typed":
        arguments = {"record": msgspec.convert(arguments["record"], Record)}
    on_failure = app.tasks.get(task.get("on_failure", ""))
    configured = app.tasks[task["kind"]].using(
        timeout=task.get("timeout"), on_failure=on_failure, fairness_key=task.get("fairness_key")
    )
    return configured.prepare(**arguments)


def added(result: Handle[Any] | ServerError) -> Message:
    return refused(result) if isinstance(result, ServerError) else {"id": result.id}


def refused(error: ServerError) -> Message:
    return {"reason": error.reason, "error": str(error)}


def signaled(result: Signaled) -> Message:
    return {"received": result.received, "late": result.late}


def answer(command: Message) -> Message:
    match command["op"]:
        case "add":
            return added(prepare(command["tasks"][0]).add())
        case "add_many":
            try:
                return {"items": [added(handle) for handle in app.add_many(map(prepare, command["tasks"]))]}
            except BatchError as error:
                return {"items": [added(result) for result in error.results]}
        case "await":
            try:
                return {"state": "completed", "result": app.handle("default", command["id"]).result()}
            except TaskFailed as error:
                failure = {"type": error.type, "message": error.message, "details": error.details}
                return {"state": error.state, "failure": failure}
        case "cancel":
            app.handle("default", command["id"]).cancel()
        case "signal":
            return signaled(app.handle("default", command["id"]).signal(command["name"], command.get("value")))
        case "answer":
            return signaled(app.handle("default", command["id"]).answer(command["address"], command.get("value")))
        case "send":
            handle = app.handle("default", command["id"])
            handle.send(command["name"], command.get("value"), id=command.get("message_id"))
        case "log":
            return {"lines": [line.text for line in app.handle("default", command["id"]).log(follow=True)]}
        case "stream":
            entries = app.handle("default", command["id"]).stream(command["name"], command.get("cursor", 0))
            return {"result": [[entry.number, entry.value, entry.step, entry.restarted] for entry in entries]}
        case "purge":
            return {"count": app.queues.purge("default", keep_dead_letters=command["keep_dead_letters"])}
        case "pause":
            app.queues.pause("default")
        case "resume":
            app.queues.resume("default")
        case "redrive":
            return {"count": app.queues.redrive("default")}
        case "configure":
            app.queues.update("default", rate_limit=command["rate_limit"], rate_burst=command["rate_burst"])
        case "counts":
            counts = app.queues.describe("default").counts
            return {"counts": {name: getattr(counts, name) for name in ("ready", "delayed", "retrying", "dead")}}
        case "work":
            threading.Thread(target=die_with_suite, daemon=True).start()
            flags = [f"--{name}={command['slots']}" for name in ("threads", "concurrency")]
            flags += [f"--stop-timeout={command['stop_timeout']}", f"--kill-after={command['kill_after']}"]
            cli.main(["work", "conformance.handlers:app", "--task-logs", *flags])
        case "serve":
            flags = ["--preload", "--workers=2", "--threads=4", "--bind", command["address"]]
            os.execv(sys.executable, [sys.executable, "-m", "gunicorn", *flags, "conformance.web:application"])
        case op:
            raise ValueError(f"unknown op {op!r}")
    return {}


def die_with_suite() -> None:
    os.read(0, 1)
    os.kill(os.getpid(), signal.SIGKILL)


def main() -> None:
    for line in sys.stdin.buffer:
        try:
            reply = answer(json.loads(line))
        except ServerError as error:
            reply = refused(error)
        except (InvalidEnvelope, ValueUnavailable) as error:
            reply = {"reason": type(error).__name__, "error": str(error)}
        print(json.dumps(reply), flush=True)


if __name__ == "__main__":
    main()

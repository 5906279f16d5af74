"""The kind `script`. As a function it calls the blocking methods of its steps."""

import asyncio
import json
import logging
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from pathlib import Path
from typing import Any

from switchyard_sdk import NotRetryable, Prepared, Retry, StepFailed, current_job
from switchyard_sdk.steps._step import block

Op = dict[str, Any]


def script(dir: str) -> list[Any]:
    return block(Script(dir, blocking=True).start())


async def script_async(dir: str) -> list[Any]:
    return await Script(dir, blocking=False).start()


def child(spec: Op) -> Prepared[Any]:
    from .handlers import app

    return app.tasks[spec["kind"]].using(queue=spec.get("queue") or "default").prepare(**spec.get("payload") or {})


def wait_of(op: Op) -> tuple[str, list[Any], dict[str, Any]]:
    """Return the method of a wait, and its arguments."""
    name = op.get("name", "")
    timeout = {"timeout": op.get("seconds") or None}
    match op["op"]:
        case "sleep":
            return "sleep", [name, op.get("seconds", 0)], {}
        case "gather":
            return "gather", [name, map(child, op.get("children") or ())], {}
        case "message":
            return "next_message", [name, op.get("signals") or name], timeout
    return ("receive_any", [name, op["signals"]], timeout) if op.get("signals") else ("receive", [name], timeout)


class Script:
    def __init__(self, dir: str, blocking: bool) -> None:
        self.dir = Path(dir)
        self.blocking = blocking
        self.steps = current_job().steps

    async def start(self) -> list[Any]:
        return await self.each(json.loads((self.dir / "script.json").read_bytes()))

    async def each(self, ops: list[Op] | None) -> list[Any]:
        return [await self.one(op) for op in ops or ()]

    async def call(self, method: str, *args: Any, on: object = None, **kwargs: Any) -> Any:
        if self.blocking:
            return getattr(on or self.steps, method)(*args, **kwargs)
        return await getattr(on or self.steps, method + "_async")(*args, **kwargs)

    async def one(self, op: Op) -> Any:
        match op["op"]:
            case "run":

                def function() -> Any:
                    return asyncio.run(self.work(op)) if self.blocking else self.work(op)

                function.__annotations__["return"] = int if op.get("integer") else Any
                steps = self.steps.using(max_attempts=op["attempts"], retry=Retry(0)) if op.get("attempts") else None
                return await self.call("run", op.get("name", ""), function, on=steps)
            case "sleep" | "receive" | "message" | "gather":
                method, args, kwargs = wait_of(op)
                value = await self.call(method, *args, **kwargs)
                return list(value) if isinstance(value, tuple) else value
            case "first":
                waits = [getattr(self.steps.waits, m)(*args, **kwargs) for m, args, kwargs in map(wait_of, op["ops"])]
                name, _ = await self.call("first", *waits)
                return [wait["name"] for wait in op["ops"]].index(name)
            case "address":
                address = self.steps.address(op["name"], *op.get("signals") or ())
                with (self.dir / "trace").open("a") as trace:
                    trace.write(f"address {address}\n")
            case "renamed":
                self.steps.renamed(op["name"], was=op["value"])
            case "finish":
                return await self.call("try_finish", op.get("name", ""))
            case "continue":
                await self.call("continue_as_new", op["value"])
            case "add":
                return (await self.call("add", op.get("name", ""), child(op["children"][0]))).id
            case "parallel" if self.blocking:
                with ThreadPoolExecutor(len(op["ops"])) as pool:
                    futures = [pool.submit(copy_context().run, block, self.one(branch)) for branch in op["ops"]]
                    return [future.result() for future in futures]
            case "parallel":
                return await asyncio.gather(*map(self.one, op["ops"]))
            case "catch":
                try:
                    await self.each(op["ops"])
                except BaseException as error:
                    return error.type if isinstance(error, StepFailed) else None
            case "write":
                await self.call("write", op["value"], on=current_job().stream(op["name"]))
            case "log":
                logging.getLogger(__name__).info("%s", op["value"])
            case other:
                raise ValueError(f"unknown op {other!r}")
        return None

    async def work(self, op: Op) -> Any:
        with (self.dir / "trace").open("a") as trace:
            trace.write(f"{op['name']} {self.steps.key(op['name'])}\n")
        while op.get("until") and not (self.dir / op["until"]).exists():
            current_job().raise_if_cancelled()
            await asyncio.sleep(0.02)
        await self.each(op.get("ops"))
        if op.get("fail"):
            raise NotRetryable("permanent", type="Declined") if op["fail"] == "permanent" else RuntimeError("ordinary")
        return op.get("value")

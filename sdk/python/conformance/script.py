"""The kind `script`. As a function it calls the blocking methods of its steps, each in a thread."""

import asyncio
import json
import logging
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from switchyard_sdk import NotRetryable, Prepared, StepFailed, current_job

Op = dict[str, Any]


def script(dir: str) -> list[Any]:
    with asyncio.Runner() as runner:
        runner.get_loop().set_default_executor(ThreadPoolExecutor(64))
        return runner.run(Script(dir, blocking=True).start())


async def script_async(dir: str) -> list[Any]:
    return await Script(dir, blocking=False).start()


def child(spec: Op) -> Prepared[Any]:
    from .handlers import app

    return app.tasks[spec["kind"]].using(queue=spec.get("queue") or "default").prepare(**spec.get("payload") or {})


class Script:
    def __init__(self, dir: str, blocking: bool) -> None:
        self.dir, self.blocking, self.steps = Path(dir), blocking, current_job().steps

    async def start(self) -> list[Any]:
        return await self.each(json.loads((self.dir / "script.json").read_bytes()))

    async def each(self, ops: list[Op] | None) -> list[Any]:
        return [await self.one(op) for op in ops or ()]

    async def call(self, method: str, op: Op, *args: Any, **kwargs: Any) -> Any:
        if self.blocking:
            return await asyncio.to_thread(getattr(self.steps, method), op.get("name", ""), *args, **kwargs)
        return await getattr(self.steps, method + "_async")(op.get("name", ""), *args, **kwargs)

    async def one(self, op: Op) -> Any:
        match op["op"]:
            case "run":

                def function() -> Any:
                    return asyncio.run(self.work(op)) if self.blocking else self.work(op)

                function.__annotations__["return"] = int if op.get("integer") else Any
                return await self.call("run", op, function)
            case "sleep":
                return await self.call("sleep", op, op.get("seconds", 0))
            case "receive" if op.get("signals"):
                signal = await self.call("receive_any", op, op["signals"], timeout=op.get("seconds") or None)
                return signal and list(signal)
            case "receive":
                return await self.call("receive", op, timeout=op.get("seconds") or None)
            case "gather":
                return await self.call("gather", op, map(child, op.get("children") or ()))
            case "add":
                return (await self.call("add", op, child(op["children"][0]))).id
            case "parallel":
                return await asyncio.gather(*map(self.one, op["ops"]))
            case "catch":
                try:
                    await self.each(op["ops"])
                except BaseException as error:
                    return error.type if isinstance(error, StepFailed) else None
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

"""Temporal's sandbox imports this module for each run, so it has nothing else."""

from datetime import timedelta

from temporalio import workflow


@workflow.defn
class Chain:
    @workflow.run
    async def run(self, payload: str, steps: int, local: bool) -> None:
        execute = workflow.execute_local_activity if local else workflow.execute_activity
        for _ in range(steps):
            await execute("echo_async", payload, start_to_close_timeout=timedelta(minutes=1))

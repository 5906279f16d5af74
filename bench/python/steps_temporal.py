"""A worker of Temporal's with its callers."""

import asyncio
import sys
import uuid

from common import PAYLOAD
from steps_common import ADDRESS, STEPS, echo_async, keep_calling
from steps_temporal_workflow import Chain
from temporalio import activity
from temporalio.client import Client
from temporalio.worker import Worker


async def main() -> None:
    client, args = await Client.connect(ADDRESS), [PAYLOAD, STEPS, sys.argv[1] == "local-activities"]
    async with Worker(client, task_queue="q", workflows=[Chain], activities=[activity.defn(echo_async)]):
        await keep_calling(lambda: client.execute_workflow(Chain.run, args=args, id=str(uuid.uuid4()), task_queue="q"))


if __name__ == "__main__":
    asyncio.run(main())

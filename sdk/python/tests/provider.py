"""The app of the test in which a real worker shares a limit."""

from collections.abc import Sequence

from switchyard_sdk import App, BatchItem

app = App()
app.limits.declare("provider", requests="1000/s", concurrency=1)


@app.batch_task(queue="embed", size=4, wait=3600, one_request=True)
def embed(items: Sequence[BatchItem[int]]) -> list[int]:
    return [len(items)] * len(items)

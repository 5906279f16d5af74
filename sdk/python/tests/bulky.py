"""Tasks that store more than a full disk takes."""

from switchyard_sdk import App, current_job

app = App("bulky")


def compute(what: str) -> str:
    with open("runs", "a") as runs:
        print(what, file=runs)
    return "x" * 20_000


@app.task(max_attempts=1, timeout=3)
def store(what: str) -> str | None:
    if what == "result":
        return compute(what)
    if what == "step":
        current_job().steps.run("large", compute, what)
    elif what == "checkpoint":
        current_job().save_checkpoint(compute(what))
    return None

"""Orders that one version suspends and others finish."""

import os
import sys
import time

from switchyard_sdk import App, StepFailed, current_job

app = App()


def effect(name):
    with open("effects", "a") as file:
        file.write(f"{current_job().id} {name} {os.environ['WORKER']}\n")
    return name


@app.task(queue="parts", max_attempts=1)
def pack(item: str):
    if item == "piano":
        raise ValueError(effect("too large"))
    return effect(item)


@app.task
def order():
    steps = current_job().steps
    done = [steps.run("charge", effect, "charge"), steps.receive("approved")]
    done += steps.gather("pack", [pack.prepare("tea"), pack.prepare("jam")])
    try:
        steps.gather("gift", [pack.prepare("piano")])
    except StepFailed:
        done.append(steps.run("refund", effect, "refund"))
    for i in range(3):
        steps.sleep(f"pause {i}", 0.05)
        done.append(steps.run(f"mail {i}", effect, f"mail {i}"))
    return done


def suspend():
    for i in range(40):
        handle = order.add()
        if i % 2:
            handle.signal("approved", True)
        while handle.info().state != "held" or len(list(handle.steps())) < (6 if i % 2 else 2):
            time.sleep(0.01)
        print(handle.id)


def finish(*ids):
    for id in ids:
        order.handle(id).signal("approved", True)
    for id in ids:
        assert order.handle(id).result(120) == ["charge", True, "tea", "jam", "refund", "mail 0", "mail 1", "mail 2"]


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])

from datetime import timedelta

from django.tasks import task

from switchyard_sdk import NotRetryable, StepFailed, current_job
from switchyard_sdk.django import get_app, sdk_task

from .ledger import effects_on, record


@task(queue_name="emails")
def send_email(to: str) -> None:
    """Keeps Django's default of one attempt, because a mail server takes no idempotency key."""
    record("email", to)


@task(queue_name="accounts", max_attempts=3)
def apply_event(account: str, number: int) -> None:
    record("event", account, number, current_job().id)


@task(queue_name="orders", max_attempts=3)
def pack(order: str, customer: str, item: str) -> str:
    if item == "piano":
        raise NotRetryable("it fits into no box")
    label = f"{item} for {customer}"
    record("pack", order, label, current_job().id)
    return label


def refund(order: str, customer: str) -> dict[str, object]:
    # The key comes from the order, because two different tasks can ask for the refund.
    record("refund", order, customer, f"refund {order}")
    return {"state": "refunded", "order": order, "customer": customer}


@task(queue_name="orders", max_attempts=3)
def refund_failed(order: str, customer: str, items: list[str]) -> None:
    """The failure handler of fulfil, which may have died at any step."""
    effects = effects_on(order)
    if "charge" in effects and "ship" not in effects:
        refund(order, customer)


@task(queue_name="orders", max_attempts=3, on_failure=refund_failed, transaction=True)
def fulfil(order: str, customer: str, items: list[str]) -> dict[str, object]:
    steps = current_job().steps
    steps.run("charge", record, "charge", order, customer, steps.key("charge"))
    if not steps.receive("approved", bool, timeout=timedelta(days=3)):
        return steps.run("refund", refund, order, customer)
    try:
        labels = steps.gather("pack", [sdk_task(pack).prepare(order, customer, item) for item in items])
    except StepFailed:
        return steps.run("refund", refund, order, customer)
    steps.run("ship", record, "ship", order, labels, steps.key("ship"))
    return {"state": "shipped", "order": order, "customer": customer, "labels": labels}


@get_app().remote(queue="invoices", max_attempts=3, transaction=True)
def invoice(order: str, customer: str) -> None:
    """Runs by push, in push.py."""

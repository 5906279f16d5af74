from django.db import transaction
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.views.decorators.http import require_GET, require_POST

from switchyard_sdk import Handle, TaskFailed
from switchyard_sdk.django import handle_of, sdk_task

from . import schemas, tasks
from .models import Order


@require_POST
def add_email(request: HttpRequest) -> HttpResponse:
    email = schemas.Email.model_validate_json(request.body)
    tasks.send_email.enqueue(email.to)
    return HttpResponse(status=202)


@require_POST
def add_event(request: HttpRequest) -> HttpResponse:
    event = schemas.Event.model_validate_json(request.body)
    # With the caller's ID, a repeated request adds nothing.
    sdk_task(tasks.apply_event).using(id=str(event.id), key=event.account).add(event.account, event.number)
    return HttpResponse(status=202)


@require_POST
def place_order(request: HttpRequest) -> HttpResponse:
    new = schemas.NewOrder.model_validate_json(request.body)
    with transaction.atomic():  # The order commits together with its two tasks.
        order, created = Order.objects.get_or_create(id=new.id, defaults={"customer": new.customer, "items": new.items})
        if (order.customer, order.items) != (new.customer, new.items):
            return JsonResponse({"error": "another order has this ID"}, status=409)
        if created:
            tasks.invoice.add(new.id, new.customer)
            fulfilment = tasks.fulfil.enqueue(new.id, new.customer, new.items)
            order.task_id = handle_of(fulfilment).id
            order.save()
    return HttpResponse(status=202)


@require_POST
def approve(request: HttpRequest, order: str) -> HttpResponse:
    approval = schemas.Approval.model_validate_json(request.body)
    task_of(order).signal("approved", approval.approved)
    return HttpResponse(status=202)


@require_GET
def show_order(request: HttpRequest, order: str) -> HttpResponse:
    try:
        return JsonResponse(task_of(order).result(timeout=1))
    except TimeoutError:
        return JsonResponse({"state": "pending"})
    except TaskFailed:
        return JsonResponse({"state": "failed"})


def task_of(order: str) -> Handle[dict[str, object]]:
    return sdk_task(tasks.fulfil).handle(str(Order.objects.get(id=order).task_id))

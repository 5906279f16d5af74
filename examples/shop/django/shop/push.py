import base64
import hmac
import json
import os
import time

from django.http import HttpRequest, HttpResponse, JsonResponse
from django.views.decorators.csrf import csrf_exempt
from django.views.decorators.http import require_POST

from .ledger import record

KEY = base64.b64decode(os.environ["SWITCHYARD_PUSH_SECRET"].removeprefix("whsec_"))


@csrf_exempt
@require_POST
def invoice(request: HttpRequest) -> HttpResponse:
    """Handle the tasks that `switchyard work invoices --url` pushes."""
    if not signed(request):
        return JsonResponse({"error": "the signature is wrong"}, status=401)
    task = json.loads(request.body)
    record("invoice", task["json"]["order"], task["json"]["customer"], task["id"])
    return HttpResponse(status=204)


def signed(request: HttpRequest) -> bool:
    sent = request.headers.get("webhook-timestamp", "")
    content = f"{request.headers.get('webhook-id')}.{sent}.".encode() + request.body
    want = b"v1," + base64.b64encode(hmac.digest(KEY, content, "sha256"))
    signatures = request.headers.get("webhook-signature", "").encode().split()
    return any(hmac.compare_digest(got, want) for got in signatures) and abs(time.time() - int(sent)) < 300

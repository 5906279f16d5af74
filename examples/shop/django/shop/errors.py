import logging

from django.http import HttpRequest, JsonResponse
from django.utils.deprecation import MiddlewareMixin
from pydantic import ValidationError

from switchyard_sdk import ServerError

from .models import Order

logger = logging.getLogger(__name__)


class ErrorMiddleware(MiddlewareMixin):
    """Turns the exceptions of views into responses."""

    def process_exception(self, request: HttpRequest, error: Exception) -> JsonResponse:
        match error:
            case ValidationError() | ServerError(reason="INVALID_TASK_ID"):
                return JsonResponse({"error": "a field is missing or invalid"}, status=400)
            case Order.DoesNotExist():
                return JsonResponse({"error": "there is no such order"}, status=404)
            case ServerError(reason="SIGNAL_EXISTS" | "TASK_ALREADY_COMPLETED" | "TASK_CANCELLED"):
                return JsonResponse({"error": "the order has been decided"}, status=409)
        logger.error("%s failed: %r", request.path, error)
        return JsonResponse({"error": "try again"}, status=503)

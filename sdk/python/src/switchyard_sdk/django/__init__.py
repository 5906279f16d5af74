"""A backend for Django's tasks. Add "switchyard_sdk.django" to INSTALLED_APPS for `manage.py switchyard_work`."""

from .backend import Backend, get_app, handle_of, sdk_task
from .batching import batched

__all__ = ["Backend", "batched", "get_app", "handle_of", "sdk_task"]

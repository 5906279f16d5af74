"""A backend for Django's tasks. Add "switchyard_sdk.django" to INSTALLED_APPS for `manage.py switchyard_work`."""

from .backend import Backend, get_app, handle_of, sdk_task

__all__ = ["Backend", "get_app", "handle_of", "sdk_task"]

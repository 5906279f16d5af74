from django.apps import AppConfig


class OutboxConfig(AppConfig):
    name = "switchyard_sdk.django.outbox"
    label = "switchyard_outbox"

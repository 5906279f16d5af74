import json

from django.db import connection


def record(effect: str, subject: str, detail: object = None, key: str | None = None) -> None:
    """Make something happen in the outside world. With an idempotency key, it happens only once."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT record_effect(%s, %s, %s, %s)", [effect, subject, json.dumps(detail), key])


def effects_on(subject: str) -> set[str]:
    with connection.cursor() as cursor:
        cursor.execute("SELECT effect FROM ledger WHERE subject = %s", [subject])
        return {effect for (effect,) in cursor.fetchall()}

import json

from django.db import IntegrityError, connection


def record(effect: str, subject: str, detail: object = None, key: str | None = None) -> None:
    """Make something happen in the outside world. With an idempotency key, it happens only once."""
    with connection.cursor() as cursor:
        try:
            cursor.execute("SELECT record_effect(%s, %s, %s, %s)", [effect, subject, json.dumps(detail), key])
        except IntegrityError as error:
            # Its later lines quote the row, and a task's errors are not encrypted.
            raise IntegrityError(str(error).partition("\n")[0]) from None


def effects_on(subject: str) -> set[str]:
    with connection.cursor() as cursor:
        cursor.execute("SELECT effect FROM ledger WHERE subject = %s", [subject])
        return {effect for (effect,) in cursor.fetchall()}

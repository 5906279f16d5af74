from uuid import UUID

from django.db import models


class Order(models.Model):
    id: models.TextField[str, str] = models.TextField(primary_key=True)
    customer: models.TextField[str, str] = models.TextField()
    items: models.JSONField[list[str], list[str]] = models.JSONField()
    task_id: models.UUIDField[str, UUID | None] = models.UUIDField(null=True)

    class Meta:
        db_table = "orders"
        managed = False  # All three shops share schema.sql.

import os

from psycopg.conninfo import conninfo_to_dict

from switchyard_sdk.values import Encryption

ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "shop.urls"
MIDDLEWARE = ["shop.errors.ErrorMiddleware"]
INSTALLED_APPS = ["switchyard_sdk.django", "switchyard_sdk.django.outbox", "shop"]

database = conninfo_to_dict(os.environ["DATABASE_URL"])
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": database.pop("dbname"),
        "OPTIONS": database,
        "CONN_MAX_AGE": 600,
        "CONN_HEALTH_CHECKS": True,  # Otherwise each connection that the database has dropped fails a task.
    }
}

key_file = os.environ.get("SWITCHYARD_VALUE_KEYS_FILE")
value_codecs = [Encryption.from_file(key_file, refuse_plain=True)] if key_file else []

# The cluster's addresses, its CA and the API key come from the environment.
TASKS = {
    "default": {
        "BACKEND": "switchyard_sdk.django.Backend",
        "QUEUES": ["emails", "accounts", "orders"],
        "OPTIONS": {"name": "shop", "strict": True, "value_codecs": value_codecs},
    }
}

LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"]},
}

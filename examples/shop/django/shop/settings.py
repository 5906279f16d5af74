import os

from psycopg.conninfo import conninfo_to_dict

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

# The cluster's addresses, its CA and the API key come from the environment.
TASKS = {
    "default": {
        "BACKEND": "switchyard_sdk.django.Backend",
        "QUEUES": ["emails", "accounts", "orders"],
        "OPTIONS": {"name": "shop", "strict": True},
    }
}

LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"]},
}

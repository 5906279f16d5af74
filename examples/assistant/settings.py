"""Settings from the environment. The SDK reads its own, such as SWITCHYARD_ADDRESS."""

from os import environ

from switchyard_sdk.values import Encryption

ENCRYPTION = Encryption.from_file(environ["SWITCHYARD_VALUE_KEYS_FILE"])
PROVIDER_URL = environ["PROVIDER_URL"]
PUBLIC_URL = environ["PUBLIC_URL"]
APPROVAL_SECONDS = float(environ.get("APPROVAL_SECONDS", "86400"))
IDLE_SECONDS = float(environ.get("IDLE_SECONDS", "600"))
TURNS_PER_JOURNAL = int(environ.get("TURNS_PER_JOURNAL", "5"))

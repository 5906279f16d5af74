"""A kombu transport, which runs Celery on Switchyard.

broker_transport = "switchyard_sdk.celery:Transport"
broker_url = "switchyard://127.0.0.1:7480/default"

transport  a connection, and its place in Celery's event loop
channel    kombu's operations on queues and messages
config     reads the URL and the options
messages   turns a message into a task, and back
inbox      polls, and holds tasks until they are acknowledged
outbox     sends acknowledgements
"""

from kombu.transport import TRANSPORT_ALIASES

from .config import SCHEMES
from .transport import Transport

# When kombu turns to the next of several URLs, it forgets `broker_transport` and goes by the scheme.
TRANSPORT_ALIASES.update(dict.fromkeys(SCHEMES, f"{__name__}:Transport"))

__all__ = ["Transport"]

"""A kombu transport, which runs Celery on Switchyard.

broker_transport = "switchyard_sdk.celery:Transport"
broker_url = "switchyard://127.0.0.1:7480/default"

transport  a connection, and its place in Celery's event loop
channel    kombu's operations on queues and messages
config     reads the URL and the options
messages   turns a message into a task, and back
inbox      polls, and holds tasks until they are acknowledged
order      decides which of several queues goes first
outbox     sends acknowledgements
broadcast  sends to all who listen: remote control, events and fanout exchanges
listener   receives what is broadcast
names      the names of queues, and the patterns of topics
hooks      what the transport knows of Celery itself
"""

from kombu.transport import TRANSPORT_ALIASES

from . import hooks
from .config import SCHEMES
from .transport import Transport

# When kombu turns to the next of several URLs, it forgets `broker_transport` and goes by the scheme.
TRANSPORT_ALIASES.update(dict.fromkeys(SCHEMES, f"{__name__}:Transport"))
hooks.install()

__all__ = ["Transport"]

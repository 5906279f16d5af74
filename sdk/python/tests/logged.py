"""An app for workers, which configures logging as LOGGING says, and at the moment that WHEN names."""

import logging
import logging.config
import logging.handlers
import os
import sys

from switchyard_sdk import App

CONSOLE = {"version": 1, "handlers": {"console": {"class": "logging.StreamHandler"}}}


class Forward(logging.Handler):
    """It prints in a way of its own, as the handler for Loguru does."""

    def emit(self, record):
        print(self.format(record), file=sys.stderr)


def own_handlers(propagate):
    for name in ("switchyard", "shop"):
        logger = logging.getLogger(name)
        logger.addHandler(logging.StreamHandler(sys.stdout))
        logger.setLevel(logging.INFO)
        logger.propagate = propagate


def through_a_queue():
    queued = {"class": "logging.handlers.QueueHandler", "handlers": ["console"]}
    root = {"handlers": ["queued"], "level": "INFO"}
    logging.config.dictConfig({"version": 1, "handlers": {**CONSOLE["handlers"], "queued": queued}, "root": root})
    logging.getHandlerByName("queued").listener.start()


def disable():
    logging.basicConfig(level="INFO")
    logging.disable()


def filtered():
    """Django's console handler is like this, unless DEBUG is set."""
    logging.basicConfig(level="INFO")
    logging.root.handlers[0].addFilter(lambda record: False)


SETUPS = {
    "none": lambda: None,
    "basic": lambda: logging.basicConfig(level="INFO"),
    "force": lambda: logging.basicConfig(level="INFO", force=True),
    "dict": lambda: logging.config.dictConfig(CONSOLE | {"root": {"handlers": ["console"], "level": "INFO"}}),
    "dict without handlers": lambda: logging.config.dictConfig({"version": 1, "root": {"level": "INFO"}}),
    "root handler": lambda: logging.root.addHandler(logging.StreamHandler()),
    "own handlers": lambda: own_handlers(propagate=True),
    "no propagation": lambda: own_handlers(propagate=False),
    "device": lambda: logging.basicConfig(level="INFO", filename="/dev/stdout"),
    "forward": lambda: logging.basicConfig(level="INFO", handlers=[Forward()]),
    "queue": through_a_queue,
    "disable": disable,
    "null": lambda: logging.basicConfig(level="INFO", handlers=[logging.NullHandler()]),
    "file": lambda: logging.basicConfig(level="INFO", filename=os.devnull),
    "filter": filtered,
}

app = App(strict=True)


def configure(moment):
    if os.environ.get("WHEN") == moment:
        SETUPS[os.environ["LOGGING"]]()


configure("import")


@app.resource
def start():
    configure("start")
    yield


@app.task
def set_up() -> None:
    configure("handler")


@app.task(max_attempts=1)
def fail() -> None:
    logging.getLogger("shop").warning("a line of the app")
    raise ValueError


@app.task(max_attempts=1)
def crash() -> None:
    os._exit(3)

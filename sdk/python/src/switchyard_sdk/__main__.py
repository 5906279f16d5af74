"""`python -m switchyard_sdk` is `switchyard-py`."""

from .worker.cli import main

main()

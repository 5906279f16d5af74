"""The worker.

A supervisor process, which runs no user code, polls, renews leases and reports. Its children import the app and run
the handlers. So no handler can starve its lease, and one that ignores its time limit can be killed.

    cli         the command                          child     a child's main program
    supervisor  connects the parts below             runners   the three pools in a child
    demand      decides what to poll for             execute   one call of a handler
    leases      decides what a held task needs       messages  what the processes tell each other
    keeper      renews and watches leases
    reports     sends outcomes                       renewer   keeps the leases of a Celery worker
    children    starts, recycles and kills children
    process     the supervisor's end of a child
"""

from .options import WorkerOptions


def run(target: str, options: WorkerOptions | None = None) -> int:
    """Run a worker for "module:app" until SIGTERM or SIGINT, and return an exit code. Call it in the main thread."""
    from .main import run  # Children import this package too, and need none of that.

    return run(target, options or WorkerOptions())


__all__ = ["WorkerOptions", "run"]

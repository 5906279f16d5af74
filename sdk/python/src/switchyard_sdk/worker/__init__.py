"""The worker.

A supervisor process, which runs no user code, polls, renews leases and reports. Its children import the app and run
the handlers. So no handler can starve its lease, and one that ignores its time limit can be killed.

    cli         the command                          child     a child's main program
    supervisor  connects the parts below             runners   the three pools in a child
    demand      decides what to poll for             execute   one call of a handler
    polls       sends polls                          describe  from an exception to an error
    leases      decides what a held task needs       context   the variables that handlers start with
    keeper      renews and watches leases            listener  passes notices to the app
    reports     sends outcomes                       hooks     calls those of `on_outcome`
    children    starts, recycles and kills children
    process     the supervisor's end of a child      messages  what the processes tell each other
    suspects    keeps apart what may have crashed    logs      where they log to
    subtasks    frees the slots of waiting handlers  limit     counts slots under a hard limit
    notices     brings outcomes and logs to a child  renewer   keeps the leases of a Celery worker
    health      answers liveness probes              tails     sends the logs of tasks
"""

from .options import WorkerOptions


def run(target: str, options: WorkerOptions | None = None) -> int:
    """Run a worker for "module:app" until SIGTERM or SIGINT, and return an exit code. Call it in the main thread."""
    from .main import run  # Children import this package too, and need none of that.

    return run(target, options or WorkerOptions())


__all__ = ["WorkerOptions", "run"]

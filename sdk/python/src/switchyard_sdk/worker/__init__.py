"""The worker.

A supervisor process, which runs no user code, polls, renews leases and reports. Its children import the app and run
the handlers. So no handler can starve its lease, and one that ignores its time limit can be killed.

In the supervisor:
    cli, main            the command, its signals and reloads
    supervisor           connects the parts below
    demand               decides what to poll for, and forms batches
    polls, poll_sender   send polls
    leases               the states of a lease, and what it needs next
    lease_manager        renews, watches and settles leases
    reports, log_sender  send outcomes, and the logs of tasks
    children, process    start, recycle and kill children
    suspects, slow_start isolate tasks that may have crashed
    subtasks, limit      free the slots of waiting handlers, or enforce a hard limit
    notices              brings outcomes and logs to a child
    health               answers liveness probes
    terminal             lends the terminal to debuggers

In a child:
    child, runners       its main program, and the three pools
    breakpoints          what `breakpoint()` does
    debugger             pdb, on the supervisor's terminal
    context              the variables that handlers start with
    listener, hooks      pass notices to the app

Both use `messages`, `logs` and `console`, and `.._execution` calls the handlers. `renewer` renews the leases of a
Celery worker.
"""

from .options import WorkerOptions


def run(target: str, options: WorkerOptions | None = None) -> int:
    """Run a worker for "module:app" until SIGTERM or SIGINT, and return an exit code. Call it in the main thread."""
    from .main import run  # Children import this package too, and need none of that.

    return run(target, options or WorkerOptions())


__all__ = ["WorkerOptions", "run"]

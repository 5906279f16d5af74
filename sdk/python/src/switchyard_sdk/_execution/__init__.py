"""Calls handlers and judges their outcome, for workers, tests and direct calls."""

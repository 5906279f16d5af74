"""Each has a frozen copy of what `switchyard outbox sql` prints for its version."""

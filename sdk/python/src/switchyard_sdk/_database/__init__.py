"""The caller's database transaction."""

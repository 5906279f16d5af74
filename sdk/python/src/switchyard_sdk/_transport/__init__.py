"""Requests to the server, and which address gets them."""

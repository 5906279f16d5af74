"""How adds share requests and keep their order."""

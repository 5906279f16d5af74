"""An app with the migration that the option `transaction` needs."""

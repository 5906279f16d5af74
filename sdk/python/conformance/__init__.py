"""The adapter through which the conformance suite drives this SDK. docs/reference/protocol.md describes it."""

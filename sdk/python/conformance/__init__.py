"""The adapter through which the conformance suite drives this SDK. docs/protocol.md describes it."""

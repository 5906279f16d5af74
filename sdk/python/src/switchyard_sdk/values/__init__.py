"""Codecs for the values that the server stores: `App(value_codecs=[Encryption(...), Offload(...)])`.

docs/guides/values.md has the rules, and docs/reference/envelopes.md the stored form.
"""

from ..errors import InvalidEnvelope, ValueUnavailable
from ._chain import ValueCodec
from ._encryption import Encryption
from ._offload import Offload

__all__ = ["Encryption", "InvalidEnvelope", "Offload", "ValueCodec", "ValueUnavailable"]

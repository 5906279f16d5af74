"""Codecs for the values that the server stores: `App(value_codecs=[Encryption(...), Offload(...)])`.

docs/guides/values.md has the rules, and docs/reference/envelopes.md the stored form.
"""

from .._encoded._info import ValueInfo
from ..errors import InvalidEnvelope, KeyDestroyed, ValueUnavailable
from ._chain import TaskValueCodec, ValueCodec
from ._encryption import Encryption
from ._offload import Offload
from ._tenants import Tenants

__all__ = [
    "Encryption",
    "InvalidEnvelope",
    "KeyDestroyed",
    "Offload",
    "TaskValueCodec",
    "Tenants",
    "ValueCodec",
    "ValueInfo",
    "ValueUnavailable",
]

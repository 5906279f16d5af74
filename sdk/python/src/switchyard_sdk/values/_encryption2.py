"""The codec `aes-gcm-2`, which derives a key for each value."""

import hmac
import os

lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from .._encoded._info import ValueInfo
from ..errors import InvalidEnvelope, ValueUnavailable
from ._header import VERSION_2, Header
from ._tenants import Tenants

_SALT_BYTES = 16
_NONCE_BYTES = 12
_TAG_BYTES = 16

MAX_OVERHEAD = len(bytes(Header("checkpoint", "", "k" * 64))) + _SALT_BYTES + _NONCE_BYTES + _TAG_BYTES
"""With a shared key."""


class Version2:
    name = VERSION_2

    def __init__(self, shared: dict[str, bytes], tenants: Tenants | None) -> None:
        self._shared = shared
        self._tenants = tenants

    def encode_for(self, data: bytes, info: ValueInfo) -> bytes:
        tenant = self._tenants._owner(info) if self._tenants else info.tenant
        key_id, key = next(iter(self._keys(tenant, None).items()))
        salt = os.urandom(_SALT_BYTES)
        nonce = os.urandom(_NONCE_BYTES)
        header = bytes(Header(info.role, tenant, key_id)) + salt
        return header + nonce + _cipher(key, salt).encrypt(nonce, data, header)

    def decode(self, data: bytes) -> bytes:
        header, salt_at = Header.read(data)
        nonce_at = salt_at + _SALT_BYTES
        text_at = nonce_at + _NONCE_BYTES
        if len(data) < text_at + _TAG_BYTES:
            raise InvalidEnvelope("the encrypted value is cut short")
        key = self._keys(header.tenant, header.key_id).get(header.key_id)
        if key is None:
            owner = f"the tenant {header.tenant!r}" if header.tenant else "this App"
            raise ValueUnavailable(f"the value is encrypted with the key {header.key_id!r}, which {owner} lacks")
        cipher = _cipher(key, data[salt_at:nonce_at])
        try:
            return cipher.decrypt(data[nonce_at:text_at], memoryview(data)[text_at:], data[:nonce_at])
        except InvalidTag:
            problem = f"it was changed, or its writer has another key named {header.key_id!r}"
            raise InvalidEnvelope(f"the value fails authentication: {problem}") from None

    def _keys(self, tenant: str, needed: str | None) -> dict[str, bytes]:
        if not tenant:
            return self._shared
        if self._tenants is None:
            raise ValueUnavailable(f"the value needs a key of the tenant {tenant!r}, but Encryption has no `tenants`")
        return self._tenants._keys_of(tenant, needed)


def _cipher(key: bytes, salt: bytes) -> AESGCM:
    return AESGCM(hmac.digest(key, b"switchyard encryption 2" + salt, "sha256"))

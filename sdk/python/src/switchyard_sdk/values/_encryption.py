"""The codec `aes-gcm`, and the choice of its version."""

import base64
import hmac
import os
import re
from types import SimpleNamespace
from typing import Literal, Self

from ..errors import InvalidArguments, InvalidEnvelope, ValueUnavailable
from . import _keys
from ._encryption2 import Version2
from ._tenants import Tenants

_NONCE_BYTES = 12
_TAG_BYTES = 16
_DIGEST_BYTES = 12
_PART_OF_KEY = re.compile(r"[A-Za-z0-9+/]{43}=|:\s*[A-Za-z0-9+/]{32}")


class Encryption:
    """Encrypts values with AES-256-GCM. It needs `switchyard-sdk[encryption]`.

    `keys_text` has entries `ID:BASE64`, separated by line breaks or commas. The first key encrypts, and all decrypt.
    With `refuse_plain`, a value that is not encrypted is an `InvalidEnvelope`.

    `version` is the one to write; both are read. The default is 1, or 2 with `tenants`. Version 2 authenticates the
    role of a value, and has no practical limit on the values for one key. Releases before 0.6 cannot read it.
    """

    name = "aes-gcm"

    def __init__(
        self,
        keys_text: str,
        refuse_plain: bool = False,
        *,
        version: Literal[1, 2] | None = None,
        tenants: Tenants | None = None,
    ) -> None:
        try:
            from cryptography.exceptions import InvalidTag
            from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        except ImportError as error:
            raise ImportError("Encryption needs `cryptography`; install switchyard-sdk[encryption]") from error

        if version not in (None, 1, 2):
            raise InvalidArguments("`version` must be 1 or 2")
        if not isinstance(tenants, Tenants | None):
            raise InvalidArguments("`tenants` must be Tenants(keys) or Tenants.directory(path)")
        if tenants and version == 1:
            raise InvalidArguments("`tenants` need version 2 of the encryption")
        keys = _keys.parse(keys_text)
        self.required = bool(refuse_plain)
        self._invalid_tag = InvalidTag
        self._ciphers = {
            bytes([len(id)]) + id.encode(): AESGCM(hmac.digest(key, b"switchyard encryption", "sha256"))
            for id, key in keys.items()
        }
        """By the header of their ciphertexts."""
        self._header = next(iter(self._ciphers))
        self._digest_keys = [hmac.digest(key, b"switchyard digest", "sha256") for key in keys.values()]
        self._role_only = tenants is None
        second = Version2(keys, tenants)
        self._version2 = second if tenants or version == 2 else None
        self._other_version: object = second
        if self._version2:
            self.name = second.name
            self.encode_for = second.encode_for  # Version 1 has none, so that wrappers of `encode` stay in use.
            self._other_version = SimpleNamespace(name=Encryption.name, decode=self._decode1)

    @classmethod
    def from_file(
        cls,
        path: str | os.PathLike[str],
        refuse_plain: bool = False,
        *,
        version: Literal[1, 2] | None = None,
        tenants: Tenants | None = None,
    ) -> Self:
        """Read the keys from a file, once."""
        try:
            text = _keys.read(path)
        except OSError as error:
            shown = "(its path looks like a key)" if _PART_OF_KEY.search(str(path)) else path
            raise InvalidArguments(f"cannot read the key file {shown}: {error.strerror}") from None
        if version is None and tenants is None:  # A subclass need not take them.
            return cls(text, refuse_plain)
        return cls(text, refuse_plain, version=version, tenants=tenants)

    def __repr__(self) -> str:
        return f"<Encryption with {len(self._ciphers)} keys>"

    def encode(self, data: bytes) -> bytes:
        """Encrypt with the first key and a random nonce."""
        if self._version2:
            raise InvalidEnvelope("version 2 must know a value's role; a wrapper has to pass `encode_for` on")
        nonce = os.urandom(_NONCE_BYTES)
        return self._header + nonce + self._ciphers[self._header].encrypt(nonce, data, self._header)

    def decode(self, data: bytes) -> bytes:
        """Authenticate and decrypt with the key that the data names."""
        return self._version2.decode(data) if self._version2 else self._decode1(data)

    def _decode1(self, data: bytes) -> bytes:
        nonce_at = 1 + data[0] if data else 1
        text_at = nonce_at + _NONCE_BYTES
        if len(data) < text_at + _TAG_BYTES:
            raise InvalidEnvelope("the encrypted value is cut short")
        header = data[:nonce_at]
        cipher = self._ciphers.get(header)
        if cipher is None:
            raise ValueUnavailable(f"the value is encrypted with the key {_id_in(header)!r}, which this App lacks")
        try:
            return cipher.decrypt(data[nonce_at:text_at], memoryview(data)[text_at:], header)
        except self._invalid_tag:
            problem = f"it was changed, or its writer has another key named {_id_in(header)!r}"
            raise InvalidEnvelope(f"the value fails authentication: {problem}") from None

    def digests(self, data: bytes) -> list[str]:
        """Return a keyed digest for each key, that of the first key first."""
        hashes = (hmac.digest(key, data, "sha256") for key in self._digest_keys)
        return [base64.urlsafe_b64encode(hash[:_DIGEST_BYTES]).decode() for hash in hashes]


def _id_in(header: bytes) -> str:
    return header[1:].decode(errors="replace")

"""The codec `aes-gcm`, and its key files."""

import base64
import hmac
import os
import re
from typing import Self

from ..errors import InvalidArguments, InvalidEnvelope, ValueUnavailable

_MAX_KEYS = 16
_MAX_FILE_BYTES = 1 << 20
_NONCE_BYTES = 12
_TAG_BYTES = 16
_DIGEST_BYTES = 12
_KEY_ID = re.compile(r"[A-Za-z0-9._-]{1,64}")
_KEY = re.compile(r"[A-Za-z0-9+/]{43}=")
_PART_OF_KEY = re.compile(r"[A-Za-z0-9+/]{43}=|:\s*[A-Za-z0-9+/]{32}")

MAX_OVERHEAD = 1 + 64 + _NONCE_BYTES + _TAG_BYTES


class Encryption:
    """Encrypts values with AES-256-GCM. It needs `switchyard-sdk[encryption]`.

    `keys_text` has entries `ID:BASE64`, separated by line breaks or commas. The first key encrypts, and all decrypt.
    With `refuse_plain`, a value that is not encrypted is an `InvalidEnvelope`.
    """

    name = "aes-gcm"

    def __init__(self, keys_text: str, refuse_plain: bool = False) -> None:
        try:
            from cryptography.exceptions import InvalidTag
            from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        except ImportError as error:
            raise ImportError("Encryption needs `cryptography`; install switchyard-sdk[encryption]") from error

        keys = _parse(keys_text)
        self.required = bool(refuse_plain)
        self._invalid_tag = InvalidTag
        self._ciphers = {
            bytes([len(id)]) + id.encode(): AESGCM(hmac.digest(key, b"switchyard encryption", "sha256"))
            for id, key in keys.items()
        }
        """By the header of their ciphertexts."""
        self._header = next(iter(self._ciphers))
        self._digest_keys = [hmac.digest(key, b"switchyard digest", "sha256") for key in keys.values()]

    @classmethod
    def from_file(cls, path: str | os.PathLike[str], refuse_plain: bool = False) -> Self:
        """Read the keys from a file, once."""
        try:
            with open(path, "rb") as file:
                data = file.read(_MAX_FILE_BYTES + 1)
        except OSError as error:
            shown = "(its path looks like a key)" if _PART_OF_KEY.search(str(path)) else path
            raise InvalidArguments(f"cannot read the key file {shown}: {error.strerror}") from None
        if len(data) > _MAX_FILE_BYTES:
            raise InvalidArguments(f"{path} is too large for a key file")
        return cls(data.decode(errors="replace"), refuse_plain)

    def __repr__(self) -> str:
        return f"<Encryption with {len(self._ciphers)} keys>"

    def encode(self, data: bytes) -> bytes:
        """Encrypt with the first key and a random nonce."""
        nonce = os.urandom(_NONCE_BYTES)
        return self._header + nonce + self._ciphers[self._header].encrypt(nonce, data, self._header)

    def decode(self, data: bytes) -> bytes:
        """Authenticate and decrypt with the key that the data names."""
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


def _parse(text: str) -> dict[str, bytes]:
    """No error quotes the text, since any part of it may be a key."""
    if not isinstance(text, str):
        raise InvalidArguments(f"the keys must be a str, not {type(text).__name__}; for a path, use from_file")
    uncommented = re.sub(r"#[^\r\n]*", "", text.removeprefix("\ufeff"))
    entries = [entry for entry in re.split(r"[,\r\n]", uncommented) if entry.strip()]
    if not 1 <= len(entries) <= _MAX_KEYS:
        raise InvalidArguments(f"expected 1 to {_MAX_KEYS} keys of the form ID:BASE64, got {len(entries)}")
    keys: dict[str, bytes] = {}
    for number, entry in enumerate(entries, 1):
        id, colon, key = map(str.strip, entry.partition(":"))
        if not colon:
            raise InvalidArguments(f"entry {number} of the keys is not ID:BASE64; for a path, use from_file")
        if not _KEY_ID.fullmatch(id):
            raise InvalidArguments(f"entry {number} of the keys needs an ID of 1 to 64 letters, digits and . _ -")
        if id in keys:
            raise InvalidArguments(f"entry {number} of the keys repeats an ID")
        if not _KEY.fullmatch(key):
            raise InvalidArguments(f"entry {number} of the keys needs 32 bytes in base64")
        keys[id] = base64.b64decode(key)
    return keys

"""The header with which the output of `aes-gcm-2` begins."""

from typing import NamedTuple, Self

from ..errors import InvalidEnvelope
from ._keys import KEY_ID

VERSION_2 = "aes-gcm-2"


class Header(NamedTuple):
    role: str
    tenant: str
    """Empty for a shared key."""
    key_id: str

    def __bytes__(self) -> bytes:
        return b"".join(bytes([len(field)]) + field for field in map(str.encode, self))

    @classmethod
    def read(cls, data: bytes) -> tuple[Self, int]:
        """Also return where it ends."""
        fields = []
        end = 0
        try:
            for _ in cls._fields:
                start = end + 1
                end = start + data[end]
                fields.append(data[start:end].decode())
        except IndexError, UnicodeError:
            raise InvalidEnvelope("the header of the encrypted value is damaged") from None
        header = cls(*fields)
        if end > len(data) or not KEY_ID.fullmatch(header.role) or not KEY_ID.fullmatch(header.key_id):
            raise InvalidEnvelope("the header of the encrypted value is damaged")
        return header, end

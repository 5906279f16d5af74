"""How to reach the server."""

import os
import re
from collections.abc import Mapping
from urllib.parse import urlsplit

import msgspec

from .errors import InvalidArguments


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Connection settings. An empty one comes from the environment: `ca` from SWITCHYARD_CA, and so on."""

    address: str = ""
    """`host:port` or a URL; several are separated by commas. The default is 127.0.0.1:7480."""
    namespace: str = ""
    api_key: str = ""
    api_key_file: str = ""
    """A file with a key or token. It is read again every second, so it can be rotated."""
    ca: str = ""
    """This and the next two are PEM files. They are read again for a new connection if they have changed."""
    client_cert: str = ""
    client_key: str = ""
    request_timeout: float = 10
    """For how many seconds a call is retried."""
    follow_hints: bool = True
    """With several addresses, send the calls for a queue to the node that owns it."""

    def __repr__(self) -> str:
        return f"Settings(address={self.address!r}, namespace={self.namespace!r}, ...)"  # Keeps the key out of logs.

    def completed(self, env: Mapping[str, str] = os.environ) -> Settings:
        """Return these settings, with the environment and the defaults filled in."""
        defaults = {"address": "127.0.0.1:7480", "namespace": "default"}
        filled = {
            name: env.get("SWITCHYARD_" + name.upper(), "").strip() or defaults.get(name, "")
            for name in self.__struct_fields__
            if getattr(self, name) == ""
        }
        return msgspec.structs.replace(self, **filled)


class Address(msgspec.Struct, frozen=True):
    host: str
    port: int
    tls: bool
    prefix: str

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def addresses(settings: Settings) -> list[Address]:
    certificates = bool(settings.ca or settings.client_cert)
    return [_address(text.strip(), certificates) for text in settings.address.split(",")]


def _address(text: str, certificates: bool) -> Address:
    try:
        url = urlsplit(text if "://" in text else "//" + text)
        port = url.port or {"https": 443, "http": 80, "": 7480}.get(url.scheme, 0)
    except ValueError:
        url = urlsplit("")
        port = 0
    if (
        not url.hostname
        or url.scheme not in ("", "http", "https")
        or url.username
        or url.query
        or not re.fullmatch(r"[!-~]+", text)
    ):
        shown = text.rpartition("@")[2]
        raise InvalidArguments(f"the address {shown!r} is not HOST:PORT or https://HOST:PORT; keys go in api_key")
    if url.scheme == "http" and certificates:
        raise InvalidArguments(f"the address {text!r} has no TLS, but certificates are set; use https://")
    return Address(url.hostname, port, url.scheme == "https" or certificates, url.path.rstrip("/"))

"""Certificates and keys from files, which can be replaced while the program runs."""

from __future__ import annotations

import logging
import math
import os
import re
import threading
import time
lazy import ssl

from .._config import Settings
from ..errors import ServerError, SwitchyardError

log = logging.getLogger("switchyard")

_KEY_SECONDS = 1
_MAX_KEY = 64 << 10
_MAX_PEM = 16 << 20
_PEM_END = re.compile(rb"-----END [^-\n]+-----")


class Certificates:
    """Looks at its files for each new connection. Any thread can call `context`."""

    def __init__(self, settings: Settings, inherited: Certificates | None = None) -> None:
        """`inherited` are those of the process that this one was forked from. They serve while the files do not."""
        paths = settings.ca, settings.client_cert, settings.client_key
        self._paths = [path and os.path.abspath(path) for path in paths]  # A daemon changes its directory.
        self._lock = threading.Lock()
        self._context: ssl.SSLContext
        self._seen: list[object]
        if inherited:
            self._paths = inherited._paths
            self._context = inherited._context
            self._seen = inherited._seen
            return
        self._seen = self._versions()
        try:
            self._context = self._load(password=None)
        except OSError as error:
            raise SwitchyardError(f"cannot load the certificates in {self._names()}: {error}") from None

    def context(self) -> ssl.SSLContext:
        with self._lock:
            if (versions := self._versions()) != self._seen:
                self._seen = versions
                self._reload()
            return self._context

    def _reload(self) -> None:
        try:
            for path in filter(None, self._paths):
                _check_whole(path)
            self._context = self._load(password=b"")  # OpenSSL would ask at the terminal.
        except OSError as error:
            log.warning("cannot use the new certificates in %s; the old ones stay in use: %s", self._names(), error)
        else:
            log.info("using the new certificates in %s", self._names())

    def _load(self, password: bytes | None) -> ssl.SSLContext:
        ca, cert, key = self._paths
        context = ssl.create_default_context(cafile=ca or None)
        if cert:
            context.load_cert_chain(cert, key or None, password)
        return context

    def _versions(self) -> list[object]:
        return [_version(path) for path in self._paths if path]

    def _names(self) -> str:
        return ", ".join(filter(None, self._paths))


def _version(path: str) -> object:
    if not os.path.isfile(path):  # A pipe can be read only once.
        return None
    try:
        info = os.stat(path)
    except OSError:
        return None
    return info.st_ino, info.st_size, info.st_mtime_ns, info.st_ctime_ns


def _check_whole(path: str) -> None:
    if not os.path.isfile(path):
        raise OSError(f"{path} is not a file")
    with open(path, "rb") as file:
        if b"\n-" in _PEM_END.split(file.read(_MAX_PEM))[-1]:
            raise OSError(f"{path} ends within a certificate or key")


class KeyFile:
    """The API key or token of a file. Any thread can call the methods.

    Only the server can tell whether a new key is whole and valid, so the one before it is kept until it has.
    """

    def __init__(self, path: str, inherited: KeyFile | None = None) -> None:
        self._path: str = inherited._path if inherited else os.path.abspath(path)
        self._key: str = inherited._key if inherited else ""
        self._spare: str = inherited._spare if inherited else ""
        self._in_file: str = inherited._in_file if inherited else ""
        self._read_at = -math.inf
        self._broken = False
        self._warned = False
        self._lock = threading.Lock()

    def key(self) -> str:
        if time.monotonic() > self._read_at + _KEY_SECONDS:
            with self._lock:
                self._reload()
        return self._key

    def accepted(self, key: str) -> None:
        if self._spare:
            with self._lock:
                if key == self._key == self._in_file:
                    self._spare = ""

    def replace(self, refused: str) -> bool:
        """Report whether there is another key than one that the server has refused."""
        with self._lock:
            self._reload()
            if self._key == refused and self._spare:
                if refused == self._in_file and not self._warned:
                    self._warned = True
                    log.warning("the server refuses the new API key in %s; the old one stays in use", self._path)
                self._key, self._spare = self._spare, self._key
            return self._key != refused

    def _reload(self) -> None:
        try:
            with open(self._path, encoding="utf-8-sig") as file:
                key = file.read(_MAX_KEY).strip()
            if self._key and not (key and key.isascii() and key.isprintable()):
                raise OSError(f"{self._path} has no key")
        except (OSError, UnicodeError) as error:
            if not self._key:
                raise ServerError("UNAUTHENTICATED", f"cannot read api_key_file: {error}") from None
            if not self._broken:
                log.warning("cannot use the new API key; the old one stays in use: %s", error)
            self._broken = True
        else:
            self._broken = False
            if key != self._in_file:
                self._in_file = key
                self._warned = False
                if key != self._key:
                    self._key, self._spare = key, self._key
        self._read_at = time.monotonic()

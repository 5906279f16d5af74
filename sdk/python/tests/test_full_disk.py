"""A worker whose server has a full disk."""

import json
import os
import signal
import subprocess
import time
import urllib.request
from pathlib import Path

import bulky

from switchyard_sdk._test_server import Server
from switchyard_sdk.testing import Yard


class DiskServer(Server):
    """A server with its data on a disk, which counts as full when its watermark is high."""

    def _launch(self):
        file = self._directory / "address"
        command = [self._program, "server", "--config", self._configure(1), "--address-file", file]
        self._process = subprocess.Popen(command)
        self._address = self._await_address(file, Path(os.devnull), may_refuse=False)

    def _configure(self, watermark):
        config = self._directory / "config.yaml"
        settings = {"listen": "127.0.0.1:0", "data_dir": str(self._directory / "data")}
        config.write_text(json.dumps(settings | {"storage": {"min_free_bytes": watermark}}))
        return config

    def _is_full(self):
        with urllib.request.urlopen(f"http://{self.address()}/metrics") as response:
            return b"\nswitchyard_store_disk_full 1" in response.read()

    def set_full(self, full, eventually):
        self._configure(1 << 50 if full else 1)
        self._process.send_signal(signal.SIGHUP)
        eventually(lambda: self._is_full() == full)


def test_what_waits_for_space_outlasts_its_timeout_and_holds_up_nothing(tmp_path, eventually, monkeypatch):
    monkeypatch.setattr("switchyard_sdk.testing.Server", DiskServer)
    kinds = ["checkpoint", "result", "result", "result", "step"]
    with Yard() as yard:
        waiting = [bulky.store.add(what) for what in kinds]
        plain = bulky.store.add("nothing")
        yard._server.set_full(True, eventually)
        yard.start_worker("bulky:app", "--threads", "3", cwd=tmp_path)
        assert plain.result() is None
        time.sleep(6)
        assert {handle.info().state for handle in waiting} == {"leased"}

        yard._server.set_full(False, eventually)
        assert [len(handle.result() or "") for handle in waiting] == [0, 20_000, 20_000, 20_000, 0]
    assert sorted((tmp_path / "runs").read_text().split()) == kinds

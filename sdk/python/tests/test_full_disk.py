"""A worker whose server has a full disk."""

import json
import signal
import subprocess
import time
import urllib.request

import bulky

from switchyard_sdk.testing import Yard, server_program


class DiskYard(Yard):
    """A server with its data on a disk, which counts as full when its watermark is high."""

    def __init__(self, eventually):
        super().__init__()
        self._eventually = eventually

    def _start(self, directory):
        self._directory = directory
        file = directory / "address"
        command = [server_program(), "server", "--config", self._configure(1), "--address-file", file]
        self._server = self._stack.enter_context(subprocess.Popen(command))
        self._stack.callback(self._server.kill)
        self._eventually(file.exists)
        return file.read_text().strip()

    def _configure(self, watermark):
        config = self._directory / "config.yaml"
        settings = {"listen": "127.0.0.1:0", "data_dir": str(self._directory / "data")}
        config.write_text(json.dumps(settings | {"storage": {"min_free_bytes": watermark}}))
        return config

    def _is_full(self):
        with urllib.request.urlopen(f"http://{self.address}/metrics") as response:
            return b"\nswitchyard_store_disk_full 1" in response.read()

    def set_full(self, full):
        self._configure(1 << 50 if full else 1)
        self._server.send_signal(signal.SIGHUP)
        self._eventually(lambda: self._is_full() == full)


def test_what_waits_for_space_outlasts_its_timeout_and_holds_up_nothing(tmp_path, eventually):
    kinds = ["checkpoint", "result", "result", "result", "step"]
    with DiskYard(eventually) as yard:
        waiting = [bulky.store.add(what) for what in kinds]
        plain = bulky.store.add("nothing")
        yard.set_full(True)
        yard.start_worker("bulky:app", "--threads", "3", cwd=tmp_path)
        assert plain.result() is None
        time.sleep(6)
        assert {handle.info().state for handle in waiting} == {"leased"}

        yard.set_full(False)
        assert [len(handle.result() or "") for handle in waiting] == [0, 20_000, 20_000, 20_000, 0]
    assert sorted((tmp_path / "runs").read_text().split()) == kinds

"""Puts the program into the wheel. GOOS and GOARCH choose the platform; by default it is this one.

A release has already built the program, and gives its path in WHEEL_PROGRAM.
"""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# The program is linked statically, so it needs no particular C library.
TAGS = {
    "linux/amd64": "manylinux2014_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux2014_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_12_0_x86_64",
    "darwin/arm64": "macosx_12_0_arm64",
}


class Hook(BuildHookInterface):  # type: ignore[type-arg]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if not shutil.which("go"):
            raise RuntimeError("building switchyard-sdk-server needs Go (https://go.dev/dl/); or install a built wheel")
        repository = Path(self.root).parents[1]
        platform = "/".join(subprocess.check_output(["go", "env", "GOOS", "GOARCH"], text=True).split())
        if platform not in TAGS:
            raise RuntimeError(f"the server does not run on {platform}")
        self._directory = tempfile.TemporaryDirectory()
        if not (program := os.environ.get("WHEEL_PROGRAM")):
            program = os.path.join(self._directory.name, "switchyard")
            build = ["go", "build", "-trimpath", "-ldflags=-s -w", "-o", program, "./cmd/switchyard"]
            subprocess.run(build, cwd=repository, env={**os.environ, "CGO_ENABLED": "0"}, check=True)
        build_data["shared_scripts"][program] = "switchyard"
        build_data.update(pure_python=False, tag="py3-none-" + TAGS[platform])

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._directory.cleanup()

"""The fixture `yard`. Pytest loads this module by itself."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from .testing import Yard


@pytest.fixture
def yard() -> Iterator[Yard]:
    """A Switchyard server for this test alone, which all apps use."""
    from .testing import Yard

    with Yard() as opened:
        yield opened

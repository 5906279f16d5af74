"""The real `date` and `datetime`, even if this package is first imported while freezegun has replaced them."""

import datetime as _module
from typing import TYPE_CHECKING


def real_class(kind: type) -> type | None:
    """Return the class of the module `datetime` that a class is, or derives from."""
    return next((base for base in kind.__mro__ if base.__module__ == "datetime"), None)


if TYPE_CHECKING:
    from datetime import date as date
    from datetime import datetime as datetime
else:
    date = real_class(_module.date)
    datetime = real_class(_module.datetime)

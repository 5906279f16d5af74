"""The bodies of requests."""

from typing import Annotated
from uuid import UUID

from pydantic import BaseModel, Field, StrictBool, StrictInt

Name = Annotated[str, Field(pattern=r"^[A-Za-z0-9_][A-Za-z0-9_@.+-]{0,99}$")]


class Email(BaseModel):
    to: Name


class Event(BaseModel):
    id: UUID
    account: Name
    number: StrictInt = Field(gt=0, lt=2**31)


class NewOrder(BaseModel):
    id: Name
    customer: Name
    items: list[Name] = Field(min_length=1, max_length=100)


class Approval(BaseModel):
    approved: StrictBool

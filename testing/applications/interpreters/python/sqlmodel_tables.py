"""A table of SQLModel, whose objects are both Pydantic's and SQLAlchemy's."""

from sqlmodel import Field, SQLModel


class BookingTable(SQLModel, table=True):
    __tablename__ = "bookings"
    receipt: str = Field(primary_key=True)
    payment: str

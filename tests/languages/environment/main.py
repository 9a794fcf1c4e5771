from datetime import UTC, datetime
from random import random

from coracle import caller, config, machine


@machine
class Witness:
    def apply(self, key: str) -> str:
        moment = datetime(2027, 1, 3, 15, tzinfo=UTC)
        assert moment.strftime("%k|%l|%-l%P|%^b|%%l|%Q") == "15| 3|3pm|JAN|%l|%Q"
        assert moment.strftime("%Y年%-l") == "2027年3"
        return f"{config(key)} {caller()} {random() != random()}".lower()

    def query(self) -> None:
        return None

from random import random

from coracle import caller, config, machine


@machine
class Witness:
    def apply(self, key: str) -> str:
        return f"{config(key)} {caller()} {random() != random()}".lower()

    def query(self) -> None:
        return None

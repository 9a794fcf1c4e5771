"""The expected contents of the table: a dictionary whose migrations are atomic."""

from dataclasses import dataclass, field
from typing import Any

Row = dict[str, Any]

# Stands for a random token that no read has shown yet.
UNSEEN = "unseen"


@dataclass
class Model:
    """A row omits the fields that are null."""

    schema: int = 1
    rows: dict[int, Row] = field(default_factory=dict)

    def mail(self, key: int) -> str:
        return str(self.rows[key]["mail" if self.schema == 1 else "email"])

    def has_duplicates(self) -> bool:
        return len({self.mail(key) for key in self.rows}) < len(self.rows)

    def can_upgrade(self, schema: int) -> bool:
        if (self.schema, schema) == (1, 2):
            return not self.has_duplicates() and all("score" in row for row in self.rows.values())
        return schema in (self.schema, self.schema + 1)

    def convert(self, schema: int) -> None:
        for row in self.rows.values():
            if (self.schema, schema) == (1, 2):
                row.update(email=row.pop("mail"), token=UNSEEN, currency="EUR")
            if schema < 3:
                row.pop("note", None)
        self.schema = schema

    def write(self, mails: dict[int, str], score: int) -> None:
        for key, mail in mails.items():
            if not mail:
                self.rows.pop(key, None)
            elif self.schema == 1:
                self.rows[key] = {"id": key, "mail": mail} | ({"score": score} if score >= 0 else {})
            else:
                row = self.rows.setdefault(key, {"id": key, "token": 0, "currency": ""})
                row.update({"note": "edited"} if self.schema == 3 else {}, email=mail, score=score)
        assert self.schema == 1 or not self.has_duplicates(), f"a duplicate was accepted: {mails}"

    def compare(self, found: list[Row], indexed: bool) -> None:
        keys = sorted(self.rows, key=lambda key: (self.mail(key) if indexed else "", key))
        assert [row["id"] for row in found] == keys, f"wrong keys with indexed={indexed}"
        tokens = []
        for row in found:
            expected = self.rows[row["id"]]
            if expected.get("token") == UNSEEN:
                expected["token"] = row["token"]
                tokens.append(row["token"])
            assert {name: value for name, value in row.items() if value is not None} == expected, (row, expected)
        # One collision can be chance.
        assert len(set(tokens)) >= len(tokens) - 1, "random defaults repeat"

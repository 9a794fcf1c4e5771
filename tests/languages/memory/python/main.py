"""Passes data through each host function. tests/memory.rs describes the methods."""

import logging
import random
from dataclasses import dataclass
from typing import BinaryIO

import coracle
from coracle import Answer, Refused, Table, command, machine, query, table, timer

leaked: object = None


@dataclass
class Row:
    rank: int
    text: str


@machine
class Pipe:
    rows: Table[int, Row] = table(indexes=["rank"])
    text: str = ""

    @command
    def perform(self, operation: str, key: int, size: int) -> int:
        global leaked
        text = "x" * size
        match operation:
            case "put":
                self.rows[key] = Row(key, text)
            case "remove":
                del self.rows[key]
            case "clear":
                self.rows.clear()
            case "emit":
                coracle.emit(f"topic/{key}", text)
            case "set_timer":
                coracle.after(1, self.echo, text)
            case "cancel_timer":
                coracle.cancel(self.echo, text)
            case "send":
                coracle.send("link", "echo", {"text": text}, then=(self.answered, key))
            case "log":
                logging.getLogger(__name__).info(text)
            case "print":
                print(text)
            case "keep":
                self.text = text
            case "leak":
                leaked = (leaked,)
            case _:
                return self.inspect(operation, key, size)
        return size

    @query
    def inspect(self, operation: str, key: int, size: int) -> int:
        match operation:
            case "get":
                return len(self.rows[key].text)
            case "scan":
                return sum(len(row.text) for _, row in self.rows.scan(start=key, limit=1))
            case "lookup":
                return sum(len(row.text) for _, row in self.rows.by("rank", key))
            case "miss":
                return size + (key in self.rows) + len(self.rows)
            case "random":
                return len(random.randbytes(size))
            case "config":
                return len(coracle.config("text") or "")
            case "caller":
                return len(coracle.caller() or "")
        raise Refused("x" * size)

    @command
    def echo(self, text: str) -> str:
        return text

    @query
    def show(self, text: str) -> str:
        return text

    @command
    def reject(self, text: str) -> None:
        raise Refused(text)

    @timer
    def answered(self, key: int, answer: Answer) -> None:
        coracle.emit("answered", answer.body)

    def snapshot(self, file: BinaryIO) -> None:
        file.write(self.text.encode())

    @classmethod
    def restore(cls, file: BinaryIO) -> "Pipe":
        while file.read(4096):
            pass
        return cls()

"""Sending messages, taking their answers, and the harness's part in both."""

import json
import unittest
from dataclasses import field
from functools import partial

from coracle import (
    Answer,
    Refused,
    Wait,
    after,
    caller,
    command,
    machine,
    query,
    send,
    timer,
)
from coracle.host import running
from coracle.testing import (
    Harness,
    Network,
    Trap,
    answer,
    respond,
    sent,
    set_queue_full,
    upgraded,
)

# By the words of their errors.
MISTAKES = {
    "forged' cannot receive an answer": lambda state: send("a", "b", then=state.forged),
    "deaf' cannot receive an answer": lambda state: send("a", "b", then=state.deaf),
    "unmarked' cannot receive an answer": lambda state: send("a", "b", then=state.unmarked),
    "omit that argument": lambda state: send("a", "b", then=partial(state.note, answer=Answer("ok"))),
    "beside `answer`": lambda state: send("a", "b", then=(state.note, Answer("ok"))),
    "needs the argument `amount`": lambda state: send("a", "b", then=state.refund),
    "not of type int": lambda state: send("a", "b", then=(state.refund, "5")),
    "one callback": lambda state: send("a", "b", then=state.note, bounced=state.note),
    "not a valid link name": lambda _: send("a b", "b"),
    "cannot call": lambda _: send("a", "b {}"),
    "expected a dictionary": lambda _: send("a", "b", [1]),
    "in parts": lambda _: send("a", "b", {"text": "x" * (256 << 10)}),
}


@machine
class Branch:
    money: int = 10
    is_closed: bool = False
    answers: list[Answer] = field(default_factory=list)

    @command
    def transfer(self, target: str, amount: int) -> None:
        send("savings", "deposit", {"id": target, "amount": amount}, bounced=(self.refund, amount))
        if amount > self.money:
            raise Refused("not enough money")
        self.money -= amount

    @command
    def deposit(self, id: str, amount: int) -> str | None:
        if id != "ann":
            raise {"late": Wait("opened"), "bug": KeyError()}.get(id, Refused("no such account"))
        self.money += amount
        return caller()

    @timer
    def refund(self, answer: Answer, amount: int) -> None:
        if self.is_closed:
            raise Refused("closed")
        self.money += amount * answer.not_applied

    @command
    def ask(self, method: str = "deposit", id: str = "ann") -> None:
        send("savings", method, {"id": id, "amount": 1}, then=self.note)

    @timer
    def note(self, answer: Answer) -> None:
        self.answers.append(answer)

    @command
    def echo(self) -> None:
        send("savings", "echo")

    @command
    def echo_later(self) -> None:
        after(1, self.echo)

    @command
    def spell(self) -> str:
        self.echo()
        self.transfer("é", 1)
        return b"".join(running.effects).decode()

    @command
    def err(self, words: str) -> None:
        MISTAKES[words](self)

    @query
    def peek(self) -> None:
        self.echo()

    @command
    def forged(self, answer: Answer) -> None: ...

    @timer
    def deaf(self) -> None: ...

    def unmarked(self, answer: Answer) -> None: ...


@machine
class Deaf:
    @command
    def refund(self) -> None: ...


def joined(bank: Harness, other: Harness) -> Network:
    network = Network(bank=bank, other=other)
    network.link("bank", "savings", "other")
    network.link("other", "savings", "bank")
    return network


class Sends(unittest.TestCase):
    def setUp(self) -> None:
        self.bank, self.other = Harness(Branch), Harness(Branch)

    def test_the_bytes_are_those_of_the_contract(self) -> None:
        link = "\3\7\0\0\0savings"
        transfer = '\x1e\0\0\0deposit {"amount":1,"id":"é"}\1\x13\0\0\0refund {"amount":1}'
        self.assertEqual(self.bank.spell(), link + "\7\0\0\0echo {}\0" + link + transfer)

    def test_a_transfer_arrives_or_is_refunded_after_a_restore(self) -> None:
        self.bank.transfer("ann", 3)
        self.bank.transfer("bob", 4)
        self.assertRaises(Refused, self.bank.transfer, "ann", 5)
        self.assertRaisesRegex(Refused, "pending for refund", upgraded, self.bank, Deaf)
        bank = upgraded(self.bank, Branch)
        self.assertEqual(joined(bank, self.other).deliver(), 2)
        self.assertEqual((bank.state.money, self.other.state.money, sent(bank), len(sent(self.bank))), (7, 13, [], 2))

    def test_outcomes_are_those_of_a_node(self) -> None:
        for id in "ann", "bob", "late", "bug":
            self.bank.ask(id=id)
        self.bank.ask("peek")
        joined(self.bank, self.other).deliver()
        first, *others = upgraded(self.bank, Branch).state.answers
        self.assertEqual(first.result_as(str), "fsm:bank")
        self.assertRaises(ValueError, first.result_as, int)
        told = [f"{each.outcome} {each.reason[:7]}" for each in others]
        self.assertEqual(told, ["refused no such", "refused not yet", "failed the rec", "refused bad cal"])

    def test_any_result_and_unknown_members_are_taken(self) -> None:
        for result in "9" * 200, "9007199254740993.0", "1e300", "[" * 125 + "]" * 125, '{"~#ref":1}':
            given = self.bank._methods["refund"].arguments(
                b'{ "answer":{"outcome":"ok","new":1,"result":%b},"amount":5}' % result.encode()
            )
            self.assertEqual(given, {"answer": Answer("ok", result=json.loads(result)), "amount": 5})

    def test_a_status_decides_the_outcome(self) -> None:
        for status, body in (200, "[1]"), (402, "no"), (429, ""), (500, "[" * 70_000):
            self.bank.ask()
            respond(self.bank, "savings", status, body)
        told = [(each.outcome, each.json(), each.truncated) for each in self.bank.state.answers]
        self.assertEqual(
            told, [("ok", [1], False), ("refused", None, False), ("unknown", None, False), ("unknown", None, True)]
        )
        self.assertRaises(LookupError, answer, self.bank, "savings")

    def test_refused_answers_stay(self) -> None:
        bank = self.bank
        bank.state.is_closed = True
        for outcome in "failed", "failed", "unknown":
            bank.transfer("ann", 2)
            self.assertRaises(Refused, answer, bank, "savings", outcome)
        for dormant in [True] * 3, []:
            bank = upgraded(bank, Branch)
            bank.advance(0)
            self.assertEqual([each.dormant for each in bank.timers], dormant)
            bank.state.is_closed = False
        self.assertEqual(bank.state.money, 8)

    def test_mistakes_are_bugs_at_the_send(self) -> None:
        for words in MISTAKES:
            self.assertRaisesRegex(Trap, words, self.bank.err, words)
        self.assertRaisesRegex(Trap, "not in a query", self.bank.peek)

    def test_a_full_queue_undoes_commands_and_holds_timers(self) -> None:
        set_queue_full(self.bank, "savings")
        with self.assertRaises(Wait) as waited:
            self.bank.transfer("ann", 2)
        self.assertEqual((waited.exception.topic, self.bank.state.money), ("coracle/links/savings", 10))
        self.bank.echo_later()
        self.bank.advance(1)
        self.assertEqual(([each.dormant for each in self.bank.timers], sent(self.bank)), ([True], []))
        set_queue_full(self.bank, "savings", False)
        self.bank.advance(0)
        self.assertEqual((self.bank.timers, len(sent(self.bank))), ([], 1))

    def test_a_message_waits_for_a_full_queue_unless_the_links_form_a_cycle(self) -> None:
        chain = Network(bank=self.bank, other=self.other)
        chain.link("bank", "savings", "other")
        set_queue_full(self.other, "savings")
        self.bank.echo()
        self.assertEqual((chain.deliver(), len(sent(self.bank))), (0, 1))
        self.assertEqual((joined(self.bank, self.other).deliver(), len(sent(self.other))), (1, 0))
        self.bank.echo()
        chain.deliver()
        set_queue_full(self.other, "savings", False)
        self.assertEqual((chain.deliver(), len(sent(self.other))), (1, 1))

    def test_a_circle_ends_at_the_limit(self) -> None:
        self.bank.echo()
        self.assertRaisesRegex(RuntimeError, "after 9 messages", joined(self.bank, self.other).deliver, 9)

    def test_a_star_import_replaces_no_name_of_an_older_program(self) -> None:
        names = {"send": 1, "answer": 2}
        exec("from coracle import *; from coracle.testing import *", names)  # noqa: S102
        self.assertEqual((names["send"], names["answer"]), (1, 2))

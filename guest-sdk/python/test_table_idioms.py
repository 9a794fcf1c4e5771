"""Tables used as a Python programmer uses a dictionary."""

import unittest
from copy import copy, deepcopy

from coracle import Refused, Table, table
from coracle.testing import Harness
from test_tables import Club, User, club_of, machine_of, put, run


class Idioms(unittest.TestCase):
    def test_a_table_gives_the_results_of_a_dictionary(self):
        for position, idiom in enumerate(
            [
                lambda users: (users[0], users.update({0: User("b")})),
                lambda users: users.setdefault(7, User("b")).notes.append("new"),
                lambda users: [user.notes.append(str(key)) for key, user in users.items()],
                lambda users: users.update({0: users[1], 1: users[0]}),
                lambda users: users.update({9: users.pop(0)}),
                lambda users: (users.keys() & {1, 5}, max(users), {**users}, users == dict(users), bool(users)),
                lambda users: (User("a", 1) in users.values(), (1, User("a", 1)) in users.items(), users.get(8, 0)),
                lambda users: (copy(users), users.clear()),
                lambda users: (deepcopy(users), users[0].notes.append("later")),
            ]
        ):
            with self.subTest(position):
                club, model = club_of(3), {key: User("a", key) for key in range(3)}
                self.assertEqual(run(club, lambda state, idiom=idiom: repr(idiom(state.users))), repr(idiom(model)))
                self.assertEqual(dict(club.state.users), model)

    def test_a_selection_contains_its_keys_and_pairs(self):
        selection = put(club_of(2), {2: User("b")}).state.users.by("town", "a")
        self.assertEqual([key in selection for key in range(4)], [True, True, False, False])
        self.assertEqual([(1, User("a", age)) in selection for age in (0, 1)], [False, True])
        self.assertRaisesRegex(TypeError, "not a valid key of users", lambda: User("a") in selection)


def import_users(state):
    refused = []
    for key, mail in (1, "x"), (2, "x"), (3, "y"), (3, "x"), (1, "x"), (4, None), (5, None):
        try:
            state.users[key] = User("a", mail=mail)
        except Refused:
            refused.append(key)
    return refused


class UniqueIndexes(unittest.TestCase):
    def test_an_immediate_check_can_be_caught_and_changes_nothing(self):
        def reuse(state):
            state.users[1].mail = "z"
            state.users[6] = User("a", mail="x")
            self.assertRaises(Refused, state.users.update, {7: User("a", mail="z")})

        club = Harness(machine_of(users=(Table[int, User], table(unique=["mail"], defer_unique=False))))
        self.assertEqual(run(club, import_users), [2, 3])
        run(club, reuse)
        mails = {key: user.mail for key, user in club.state.users.items()}
        self.assertEqual(mails, {1: "z", 3: "y", 4: None, 5: None, 6: "x"})
        self.assertRaisesRegex(Refused, "is unique", run, club, lambda state: setattr(state.users[1], "mail", "y"))

    def test_a_deferred_check_names_the_immediate_one(self):
        self.assertRaisesRegex(Refused, "when the command ends.*defer_unique=False", run, Harness(Club), import_users)

    def test_by_default_a_row_can_be_added_before_its_duplicate_is_deleted(self):
        def move(state):
            state.users[2] = User("b", mail="x")
            del state.users[1]

        club = put(Harness(Club), {1: User("a", mail="x")})
        run(club, move)
        self.assertEqual([*club.state.users], [2])

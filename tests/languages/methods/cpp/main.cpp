// A reminder service: emits a text as an event after a delay, and counts the reminders that have fired.

#include "coracle.hpp"

struct Note {
    std::string text;
};

struct Request {
    std::string text;
    double seconds;
};

struct Reminder {
    std::int64_t rung = 0;

    void remind(const Request& request) {
        coracle::cancel<&Reminder::ring>({request.text});
        coracle::after<&Reminder::ring>(request.seconds, {request.text});
    }

    void forget(const Note& note) { coracle::cancel<&Reminder::ring>(note); }

    // Demonstrates undo: refusing the command reverts the change to `rung`.
    coracle::Result greedy() {
        rung += 100;
        return std::unexpected("no");
    }

    void ring(const Note& note) {
        rung++;
        coracle::emit("rang", note.text);
    }

    std::int64_t count() const { return rung; }
};

CORACLE_METHODS(Reminder,
    command<&Reminder::remind>({.doc = "Rings with a text after some seconds."}),
    command<&Reminder::forget>(),
    command<&Reminder::greedy>(),
    timer<&Reminder::ring>(),
    query<&Reminder::count>())

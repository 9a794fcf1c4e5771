// A reminder service: emits a text as an event after a delay, and counts the reminders that have fired.

#include "coracle.h"

static int64_t rung;

static answer remind(json *arguments) {
    json *seconds = json_get(arguments, "seconds");
    if (!json_is(json_get(arguments, "text"), JSON_TEXT)) return refuse("want a text");
    if (!json_is(seconds, JSON_INTEGER) && !json_is(seconds, JSON_REAL)) return refuse("want seconds");
    double delay = seconds->kind == JSON_REAL ? seconds->real : seconds->integer;
    // A timer is cancelled by its method and arguments. Drop `seconds`, so that `forget` needs only the text.
    json_remove(arguments, seconds);
    coracle_cancel("ring", arguments);
    coracle_after(delay, "ring", arguments);
    return ACCEPTED;
}

static answer forget(json *arguments) {
    coracle_cancel("ring", arguments);
    return ACCEPTED;
}

// Demonstrates undo: refusing the command reverts the change to `rung`.
static answer greedy(void) {
    rung += 100;
    return refuse("no");
}

static answer ring(json *arguments) {
    rung++;
    coracle_emit("rang", json_get(arguments, "text"));
    return ACCEPTED;
}

static answer count(void) {
    return reply("%lld", rung);
}

static const coracle_method methods[] = {
    CORACLE_COMMAND(remind, .doc = "Rings with a text after some seconds."),
    CORACLE_COMMAND(forget),
    CORACLE_COMMAND(greedy),
    CORACLE_TIMER(ring),
    CORACLE_QUERY(count),
};

CORACLE_METHODS(methods, rung)

// Rings ten seconds after it was set.

#include "coracle.h"

static int64_t rung;

static answer set(void) {
    coracle_after(10, "ring", NULL);
    return ACCEPTED;
}

static answer ring(void) {
    rung++;
    return ACCEPTED;
}

static const coracle_method methods[] = {
    CORACLE_COMMAND(set),
    CORACLE_TIMER(ring),
};

CORACLE_METHODS(methods, rung)

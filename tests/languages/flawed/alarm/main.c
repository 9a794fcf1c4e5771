// Rings ten seconds after it was set.

#include "coracle.h"

static int64_t rung;

static answer set(void) {
    coracle_after(10, "sound", NULL);
    return ACCEPTED;
}

static answer sound(void) {
    rung++;
    return ACCEPTED;
}

static const coracle_method methods[] = {
    CORACLE_COMMAND(set),
    CORACLE_TIMER(sound),
};

CORACLE_METHODS(methods, rung)

// Sells from a stock of three.

#include "coracle.h"

static int64_t sold;

static answer sell(void) {
    if (++sold > 3) return refuse("sold out");
    return reply("%lld", sold);
}

static const coracle_method methods[] = {
    CORACLE_COMMAND(sell),
};

CORACLE_METHODS(methods, sold)

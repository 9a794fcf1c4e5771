// Tells watchers of each reading, and whether it is the first.

#include "coracle.h"

static int64_t total, readings;

static answer record(json *arguments) {
    total++;
    coracle_emit(readings++ ? "again" : "first", arguments);
    return ACCEPTED;
}

static const coracle_method methods[] = {
    CORACLE_COMMAND(record),
};

CORACLE_METHODS(methods, total)

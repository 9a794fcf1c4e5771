// Saves its last command as its state, so that any state can be offered to another plugin.

#include "coracle.h"

static char state[1024];

static answer apply(const void *bytes, size_t size) {
    snprintf(state, sizeof state, "%.*s", (int)size, (const char *)bytes);
    return reply("null");
}

static answer query(void) {
    return reply("%s", state);
}

static answer snapshot(FILE *file) {
    fputs(state, file);
    return ACCEPTED;
}

static answer restore(FILE *file) {
    state[fread(state, 1, sizeof state - 1, file)] = 0;
    return ACCEPTED;
}

CORACLE_BY_HAND(apply, query, snapshot, restore)

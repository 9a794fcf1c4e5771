// Values at the edges of JSON. A command is a number, or says what to store.

#include "coracle.h"

static double ratio;
static char *name;
static json notes = {JSON_LIST};

static answer apply(json *command) {
    if (!json_is(command, JSON_TEXT)) return reply_json(command);
    if (!strcmp(command->text, "edges")) {
        ratio = -INFINITY;
        free(name);
        name = strndup("\xc3\xa4", 1);
    }
    json_set(&notes, JSON_LIST);
    if (!strcmp(command->text, "unsavable")) json_put(json_push(&notes, JSON_OBJECT), "mean", JSON_REAL)->real = NAN;
    return reply("null");
}

static answer query(double number) {
    return reply("%s", ratio == -INFINITY && name && !strcmp(name, "\xc3") && number == 1 ? "true" : "false");
}

CORACLE(apply, query, ratio, name, notes)

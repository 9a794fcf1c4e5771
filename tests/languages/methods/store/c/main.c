// Keeps at most three notes in a table.

#include "coracle_store.h"

static coracle_bytes text(json *arguments, const char *name) {
    json *given = json_get(arguments, name);
    return coracle_bytes_of(json_is(given, JSON_TEXT) ? given->text : "");
}

// Stores a note. If the table then has too many rows, refusing the command undoes the write.
static answer put(json *arguments) {
    coracle_store_put("notes", text(arguments, "key"), 1, text(arguments, "text"));
    return coracle_store_count("notes") > 3 ? refuse("full") : ACCEPTED;
}

static answer forget(json *arguments) {
    return reply(coracle_store_remove("notes", text(arguments, "key")) ? "true" : "false");
}

static answer clear(void) {
    coracle_store_clear("notes");
    return ACCEPTED;
}

static answer get(json *arguments) {
    char *note = coracle_store_get("notes", text(arguments, "key"), NULL, NULL);
    if (!note) return refuse("no such note");
    reply_json(&(json){JSON_TEXT, .text = note});
    free(note);
    return ACCEPTED;
}

static void add_key(coracle_row row, void *keys) {
    json_push(keys, JSON_TEXT)->text = strndup(row.key.at, row.key.size);
}

static answer before(json *arguments) {
    json keys = {JSON_LIST};
    coracle_store_scan("notes", (coracle_range){.end = text(arguments, "key"), .reverse = true}, 2, add_key, &keys);
    reply_json(&keys);
    json_set(&keys, JSON_NULL);
    return ACCEPTED;
}

static void add_rows(coracle_bytes table, uint32_t version, uint64_t rows, void *sum) {
    if (version == 1) *(uint64_t *)sum += rows;
}

static answer rows(void) {
    uint64_t sum = 0;
    coracle_store_tables(add_rows, &sum);
    return reply("%llu", sum);
}

static const coracle_method methods[] = {
    CORACLE_COMMAND(put), CORACLE_COMMAND(forget), CORACLE_COMMAND(clear),
    CORACLE_QUERY(get), CORACLE_QUERY(before), CORACLE_QUERY(rows),
};

CORACLE_METHODS(methods)

// Passes data through each host function. tests/memory.rs describes the methods.

#include "coracle_store.h"

#include <wasi/api.h>

static char *kept;
static void *volatile leaked;

static bool is(json *step, const char *operation) {
    return !strcmp(json_get(step, "operation")->text, operation);
}

static coracle_bytes key_of(json *step) {
    return (coracle_bytes){&json_get(step, "key")->integer, sizeof(int64_t)};
}

static char *text_of(size_t size) {
    return memset(calloc(size + 1, 1), 'x', size);
}

static size_t consume(char *text) {
    size_t size = text ? strlen(text) : 0;
    free(text);
    return size;
}

static void measure_row(coracle_row row, void *size) {
    *(size_t *)size = row.value.size;
}

static void count_rows(coracle_bytes table, uint32_t version, uint64_t rows, void *sum) {
    *(size_t *)sum += rows;
}

static answer inspect(json *step) {
    size_t size = json_get(step, "size")->integer, found = 0;
    if (is(step, "get")) {
        found = consume(coracle_store_get("rows", key_of(step), NULL, NULL));
    } else if (is(step, "scan")) {
        coracle_store_scan("rows", (coracle_range){.start = key_of(step)}, 1, measure_row, &found);
    } else if (is(step, "tables")) {
        coracle_store_tables(count_rows, &found);
        found = found ? size : 0;
    } else if (is(step, "miss")) {
        found = size + consume(coracle_store_get("rows", key_of(step), NULL, NULL)) + coracle_store_count("rows");
    } else if (is(step, "random")) {
        uint8_t *bytes = malloc(size);
        assert(!__wasi_random_get(bytes, size));
        free(bytes);
        found = rand() >= 0 ? size : 0;
    } else if (is(step, "config")) {
        found = consume(coracle_config("text"));
    } else if (is(step, "caller")) {
        found = consume(coracle_caller());
    } else {
        char *text = text_of(size);
        answer refusal = refuse("%s", text);
        free(text);
        return refusal;
    }
    return reply("%zu", found);
}

static answer perform(json *step) {
    size_t size = json_get(step, "size")->integer;
    json arguments = {JSON_OBJECT};
    char *text = json_put(&arguments, "text", JSON_TEXT)->text = text_of(size);
    bool is_read = false;
    if (is(step, "put")) coracle_store_put("rows", key_of(step), 1, coracle_bytes_of(text));
    else if (is(step, "remove")) coracle_store_remove("rows", key_of(step));
    else if (is(step, "clear")) coracle_store_clear("rows");
    else if (is(step, "emit")) coracle_emit("topic", &arguments);
    else if (is(step, "set_timer")) coracle_after(1, "echo", &arguments);
    else if (is(step, "cancel_timer")) coracle_cancel("echo", &arguments);
    else if (is(step, "send")) coracle_send_then("link", "echo", &arguments, "answered", step);
    else if (is(step, "log")) coracle_log(CORACLE_INFO, "%s", text);
    else if (is(step, "print")) puts(text);
    else if (is(step, "keep")) kept = strdup(text);
    else if (is(step, "leak")) leaked = malloc(16);
    else is_read = true;
    json_set(&arguments, JSON_NULL);
    return is_read ? inspect(step) : reply("%zu", size);
}

static answer echo(json *arguments) {
    return reply_json(json_get(arguments, "text"));
}

static answer show(json *arguments) {
    return echo(arguments);
}

static answer reject(json *arguments) {
    return refuse("%s", json_get(arguments, "text")->text);
}

static answer answered(json *arguments) {
    coracle_emit("answered", json_get(json_get(arguments, "answer"), "body"));
    return ACCEPTED;
}

static answer snapshot(FILE *sink) {
    if (kept) fputs(kept, sink);
    return ACCEPTED;
}

static answer restore(FILE *source) {
    char chunk[4096];
    while (fread(chunk, 1, sizeof chunk, source)) {}
    return ACCEPTED;
}

static const coracle_method methods[] = {
    CORACLE_COMMAND(perform), CORACLE_COMMAND(echo), CORACLE_COMMAND(reject),
    CORACLE_QUERY(inspect), CORACLE_QUERY(show), CORACLE_TIMER(answered),
};

CORACLE_METHODS_BY_HAND(methods, snapshot, restore)

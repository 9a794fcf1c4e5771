// A shop that had the variables `json items`, `int64_t visits` and `int64_t price`.

#include "coracle.h"

static json stock = {JSON_LIST};
static char *price;

answer coracle_migrate(json *saved) {
    json *items = json_get(saved, "items"), *visits = json_get(saved, "visits"), *old = json_get(saved, "price");
    if (items) { // renamed
        for (json *item = items->first; item; item = item->next) json_push(&stock, JSON_TEXT)->text = strdup(item->text);
        json_remove(saved, items);
    }
    if (visits) json_remove(saved, visits); // dropped
    if (json_is(old, JSON_INTEGER)) { // retyped
        long long cents = old->integer;
        if (asprintf(&json_set(old, JSON_TEXT)->text, "%lld.%02lld", cents / 100, cents % 100) < 0) return refuse("no memory");
    }
    return ACCEPTED;
}

static answer apply(char *item) {
    json_push(&stock, JSON_TEXT)->text = strdup(item);
    return reply("null");
}

static answer query(void) {
    return reply("%d at %s", stock.count, price ? price : "");
}

CORACLE(apply, query, stock, price)

// Ordered key-value tables of bytes, which the node stores on disk. Only machines with named methods can use them.
//
// A table exists as long as it has rows. A write traps if it occurs in a query, or if the key or value exceeds the
// maximum size below.
#ifndef CORACLE_STORE_H
#define CORACLE_STORE_H

#include "coracle.h"

enum { CORACLE_MAX_KEY = 1 << 10, CORACLE_MAX_VALUE = 1 << 20 };

typedef struct {
    const void *at;
    size_t size;
} coracle_bytes;

// Returns the bytes of a string, without the terminating NUL.
coracle_bytes coracle_bytes_of(const char *text);

// Returns the NUL-terminated value, which you must free, or NULL if the row does not exist. `size` and `version` may be
// NULL.
char *coracle_store_get(const char *table, coracle_bytes key, size_t *size, uint32_t *version);

// Adds or replaces a row. The plugin chooses `version` to identify the format of the value.
void coracle_store_put(const char *table, coracle_bytes key, uint32_t version, coracle_bytes value);

// Deletes a row, and returns whether the row existed.
bool coracle_store_remove(const char *table, coracle_bytes key);

uint64_t coracle_store_count(const char *table);
void coracle_store_clear(const char *table);

// A key range from `start` (inclusive) to `end` (exclusive). An empty `end` means no upper bound.
typedef struct {
    coracle_bytes start, end;
    bool reverse;
} coracle_range;

typedef struct {
    coracle_bytes key;
    uint32_t version;
    coracle_bytes value;
} coracle_row;

// Calls `visit` for up to `limit` rows. Rows are prefetched and freed afterwards, so copy any data that you keep.
void coracle_store_scan(const char *table, coracle_range range, uint32_t limit, void visit(coracle_row, void *), void *context);

// Visits each table once for each version that its rows have.
void coracle_store_tables(void visit(coracle_bytes table, uint32_t version, uint64_t rows, void *), void *context);

// Implementation details follow.

// The size at which the host ends one page of scan results.
enum { CORACLE_MAX_SCAN = 1 << 20 };

CORACLE_IMPORT("store", "get") void coracle_host_get(const char *, size_t, const void *, size_t, coracle_list *);
CORACLE_IMPORT("store", "put") void coracle_host_put(const char *, size_t, const void *, size_t, uint32_t, const void *, size_t);
CORACLE_IMPORT("store", "remove") bool coracle_host_remove(const char *, size_t, const void *, size_t);
CORACLE_IMPORT("store", "scan")
void coracle_host_scan(const char *, size_t, const void *, size_t, const void *, size_t, bool, uint32_t, coracle_list *);
CORACLE_IMPORT("store", "count") uint64_t coracle_host_count(const char *, size_t);
CORACLE_IMPORT("store", "clear") void coracle_host_clear(const char *, size_t);
CORACLE_IMPORT("store", "tables") void coracle_host_tables(coracle_list *);

coracle_bytes coracle_bytes_of(const char *text) {
    return (coracle_bytes){text, strlen(text)};
}

static uint64_t coracle_take_number(const char **rest, size_t size) {
    uint64_t number = 0;
    memcpy(&number, *rest, size);
    *rest += size;
    return number;
}

static coracle_bytes coracle_take_sized(const char **rest) {
    size_t size = coracle_take_number(rest, 4);
    *rest += size;
    return (coracle_bytes){*rest - size, size};
}

char *coracle_store_get(const char *table, coracle_bytes key, size_t *size, uint32_t *version) {
    coracle_list row;
    coracle_host_get(table, strlen(table), key.at, key.size, &row);
    if (!row.size) {
        free(row.at);
        return NULL;
    }
    if (size) *size = row.size - 4;
    if (version) memcpy(version, row.at, 4);
    // Remove the version prefix, and keep the terminating NUL that coracle_alloc added.
    return memmove(row.at, row.at + 4, row.size - 4 + 1);
}

void coracle_store_put(const char *table, coracle_bytes key, uint32_t version, coracle_bytes value) {
    coracle_host_put(table, strlen(table), key.at, key.size, version, value.at, value.size);
}

bool coracle_store_remove(const char *table, coracle_bytes key) {
    return coracle_host_remove(table, strlen(table), key.at, key.size);
}

uint64_t coracle_store_count(const char *table) {
    return coracle_host_count(table, strlen(table));
}

void coracle_store_clear(const char *table) {
    coracle_host_clear(table, strlen(table));
}

void coracle_store_scan(const char *table, coracle_range range, uint32_t limit, void visit(coracle_row, void *), void *context) {
    char bound[CORACLE_MAX_KEY + 1];
    for (bool more = true; more && limit;) {
        coracle_list page;
        coracle_host_scan(table, strlen(table), range.start.at, range.start.size, range.end.at, range.end.size, range.reverse, limit, &page);
        coracle_row row = {0};
        for (const char *rest = page.at; rest < page.at + page.size; limit--) {
            row.key = coracle_take_sized(&rest);
            row.version = coracle_take_number(&rest, 4);
            row.value = coracle_take_sized(&rest);
            visit(row, context);
        }
        // A reverse scan stops at the empty key: no key is smaller, and an empty `end` would mean no upper bound.
        more = page.size >= CORACLE_MAX_SCAN && (row.key.size || !range.reverse);
        if (more) {
            memcpy(bound, row.key.at, row.key.size);
            bound[row.key.size] = 0;
            if (range.reverse) range.end = (coracle_bytes){bound, row.key.size};
            else range.start = (coracle_bytes){bound, row.key.size + 1};
        }
        free(page.at);
    }
}

void coracle_store_tables(void visit(coracle_bytes table, uint32_t version, uint64_t rows, void *), void *context) {
    coracle_list all;
    coracle_host_tables(&all);
    for (const char *rest = all.at; rest < all.at + all.size;) {
        coracle_bytes table = coracle_take_sized(&rest);
        for (uint32_t left = coracle_take_number(&rest, 4); left; left--) {
            uint32_t version = coracle_take_number(&rest, 4);
            visit(table, version, coracle_take_number(&rest, 8), context);
        }
    }
    free(all.at);
}

#endif

// Ordered key-value tables of bytes, which the node stores on disk. Only machines with named methods can use them.
//
// A table exists as long as it has rows. A write traps if it occurs in a query, or if the key or value exceeds the
// maximum size below.
#pragma once
#pragma clang system_header

#include "coracle.hpp"

namespace coracle::store {

constexpr std::size_t max_key_bytes = 1 << 10, max_value_bytes = 1 << 20;

struct Row {
    std::string key;
    // The plugin chooses `version` to identify the format of the value.
    std::uint32_t version;
    std::string value;
};

// A key range from `start` (inclusive) to `end` (exclusive). An empty `end` means no upper bound.
struct Range {
    std::string start = "", end = "";
    bool reverse = false;
};

// The number of rows in a table that have a given version.
struct Count {
    std::string table;
    std::uint32_t version;
    std::uint64_t rows;
};

std::optional<Row> get(std::string_view table, std::string_view key);
void put(std::string_view table, std::string_view key, std::uint32_t version, std::string_view value);
// Deletes a row, and returns whether the row existed.
bool remove(std::string_view table, std::string_view key);
// Returns up to `limit` rows. Fewer rows are returned only at the end of the range.
std::vector<Row> scan(std::string_view table, Range range, std::uint32_t limit);
std::uint64_t count(std::string_view table);
void clear(std::string_view table);
std::vector<Count> tables();

// Implementation details follow.

// The size at which the host ends one page of scan results.
constexpr std::size_t max_scan_bytes = 1 << 20;

CORACLE_IMPORT("store", "get") void host_get(const char*, std::size_t, const char*, std::size_t, Bytes*);
CORACLE_IMPORT("store", "put") void host_put(const char*, std::size_t, const char*, std::size_t, std::uint32_t, const char*, std::size_t);
CORACLE_IMPORT("store", "remove") bool host_remove(const char*, std::size_t, const char*, std::size_t);
CORACLE_IMPORT("store", "scan")
void host_scan(const char*, std::size_t, const char*, std::size_t, const char*, std::size_t, bool, std::uint32_t, Bytes*);
CORACLE_IMPORT("store", "count") std::uint64_t host_count(const char*, std::size_t);
CORACLE_IMPORT("store", "clear") void host_clear(const char*, std::size_t);
CORACLE_IMPORT("store", "tables") void host_tables(Bytes*);

inline std::optional<Row> get(std::string_view table, std::string_view key) {
    Bytes answer;
    host_get(table.data(), table.size(), key.data(), key.size(), &answer);
    std::string row = answer.take();
    if (row.empty()) return std::nullopt;
    const char* rest = row.data();
    return Row{std::string(key), take_number(rest), std::move(row.erase(0, sizeof(std::uint32_t)))};
}

inline void put(std::string_view table, std::string_view key, std::uint32_t version, std::string_view value) {
    host_put(table.data(), table.size(), key.data(), key.size(), version, value.data(), value.size());
}

inline bool remove(std::string_view table, std::string_view key) {
    return host_remove(table.data(), table.size(), key.data(), key.size());
}

inline std::vector<Row> scan(std::string_view table, Range range, std::uint32_t limit) {
    auto& [start, end, reverse] = range;
    std::vector<Row> rows;
    while (rows.size() < limit) {
        Bytes answer;
        host_scan(table.data(), table.size(), start.data(), start.size(), end.data(), end.size(), reverse, limit - rows.size(), &answer);
        std::string page = answer.take();
        for (const char* rest = page.data(); rest < page.data() + page.size();) {
            rows.push_back({std::string(take_sized(rest)), take_number(rest), std::string(take_sized(rest))});
        }
        // A reverse scan stops at the empty key: no key is smaller, and an empty `end` would mean no upper bound.
        if (page.size() < max_scan_bytes || (reverse && rows.back().key.empty())) break;
        if (reverse) end = rows.back().key;
        else start = rows.back().key + '\0';
    }
    return rows;
}

inline std::uint64_t count(std::string_view table) { return host_count(table.data(), table.size()); }

inline void clear(std::string_view table) {
    host_clear(table.data(), table.size());
}

inline std::vector<Count> tables() {
    Bytes answer;
    host_tables(&answer);
    std::string all = answer.take();
    std::vector<Count> counts;
    for (const char* rest = all.data(); rest < all.data() + all.size();) {
        std::string table(take_sized(rest));
        for (std::uint32_t left = take_number(rest); left; left--) {
            std::uint32_t version = take_number(rest);
            std::uint64_t low = take_number(rest), high = take_number(rest);
            counts.push_back({table, version, high << 32 | low});
        }
    }
    return counts;
}

} // namespace coracle::store

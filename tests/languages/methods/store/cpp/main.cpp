// Keeps at most three notes in a table.

#include "coracle_store.hpp"

namespace store = coracle::store;

struct Key {
    std::string key;
};

struct Note {
    std::string key, text;
};

struct Notes {
    // Stores a note. If the table then has too many rows, refusing the command undoes the write.
    coracle::Result put(const Note& note) {
        store::put("notes", note.key, 1, note.text);
        if (store::count("notes") > 3) return std::unexpected("full");
        return {};
    }

    bool forget(const Key& given) { return store::remove("notes", given.key); }

    void clear() { store::clear("notes"); }

    coracle::Result get(const Key& given) const {
        if (auto row = store::get("notes", given.key)) return row->value;
        return std::unexpected("no such note");
    }

    std::vector<std::string> before(const Key& given) const {
        std::vector<std::string> keys;
        for (auto& row : store::scan("notes", {.end = given.key, .reverse = true}, 2)) keys.push_back(row.key);
        return keys;
    }

    std::uint64_t rows() const {
        std::uint64_t sum = 0;
        for (auto& count : store::tables()) sum += count.version == 1 ? count.rows : 0;
        return sum;
    }
};

CORACLE_METHODS(Notes,
    command<&Notes::put>(), command<&Notes::forget>(), command<&Notes::clear>(),
    query<&Notes::get>(), query<&Notes::before>(), query<&Notes::rows>())

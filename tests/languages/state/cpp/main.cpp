// Values at the edges of JSON. A command says what to store.

#include "coracle.hpp"

struct Note {
    std::optional<std::optional<int>> mean;
};

struct Question {
    double number;
};

struct Edges {
    double ratio = 0;
    std::string name;
    std::vector<Note> notes;
    std::vector<double> doubles;
    std::vector<float> floats;
    __int128 large = 0;

    static Edges edges() {
        return {-INFINITY, "\xc3", {}, {5e-324, 0.1, 1.2345678901234568e20, 1e300}, {0.1f, 1.2345679e10f, 1e-45f}, __int128(1) << 126};
    }

    void apply(const std::string& command) {
        if (command == "edges") *this = edges();
        notes.clear();
        if (command == "unsavable") notes.emplace_back().mean.emplace();
    }

    bool query(Question) {
        Edges other = edges();
        return ratio == other.ratio && name == other.name && doubles == other.doubles && floats == other.floats && large == other.large;
    }
};

CORACLE(Edges)
